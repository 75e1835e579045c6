"""A node's own store: LMDB with a journal before it (`environment.py`), and what becomes of a store that is damaged."""
