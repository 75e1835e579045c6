"""The life of a node's process: bootstrap, recovery, monitoring, and its first users and definitions."""
