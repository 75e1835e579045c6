"""The encodings between nodes that exist only because a release needs them. Each module names its releases."""
