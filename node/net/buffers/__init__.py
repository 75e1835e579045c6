"""The buffers that the kernel keeps for sockets. cgroup v2 charges them to the container, so they have a budget."""
