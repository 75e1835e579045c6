"""The encodings between nodes that exist only because the last release sends them. They are read, and never written."""
