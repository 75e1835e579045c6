"""What a node needs of its operating system: logging, memory, file descriptors, and time on the event loop."""
