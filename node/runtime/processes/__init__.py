"""A node of several processes, each an ordinary member of the cluster. docs/internals/processes.md explains it."""
