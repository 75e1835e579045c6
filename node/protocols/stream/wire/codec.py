"""Publish frames to runs, and records to chunks: the compiled codec if it was built, else `reference.py`."""

try:
    from node.protocols.stream.wire._codec import chunk_entries, pack_batch, pack_frames

    COMPILED = True
except ImportError:  # installed without a compiler
    from node.protocols.stream.wire.reference import chunk_entries, pack_batch, pack_frames

    COMPILED = False

__all__ = ["COMPILED", "chunk_entries", "pack_batch", "pack_frames"]
