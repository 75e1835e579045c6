"""What goes on in the cluster, asked on any node: connections, channels, consumers, nodes, and how many messages."""
