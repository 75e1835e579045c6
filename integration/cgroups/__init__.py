"""Nodes under the memory limits of cgroup v2, which also charges the buffers of their sockets."""
