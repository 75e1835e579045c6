"""The filters of sessions, and how the other nodes learn of them."""
