"""How logs and checkpoints are laid out in LMDB, and the checks of its file."""
