"""The nodes of a cluster: bootstrap, failure detection, readiness, leases, placement of replicas and leaders."""
