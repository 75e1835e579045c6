"""The read-only view of a node, through which the rest of `node.management` learns all that it shows."""
