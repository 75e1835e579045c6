"""What each record of the journal passes: compiled if that was built, else the reference in record.py."""

try:
    from node.storage.journal._record import encode, header, locate
except ImportError:  # installed without a compiler
    from node.storage.journal.record import encode, header, locate

__all__ = ["encode", "header", "locate"]
