"""The settings of a node, and the files and values that they are read from."""
