from node.storage.journal.record import encode, header, locate

__all__ = ["encode", "header", "locate"]
