"""Read-only views of the cluster, health checks, and client connections."""
