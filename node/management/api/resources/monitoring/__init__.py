"""Read-only views of the cluster, and health checks."""
