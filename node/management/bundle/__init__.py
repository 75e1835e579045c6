"""The contents of a debug bundle. Each part has only what a list allows, so whatever is new stays out."""
