from node.protocols.stream.wire.reference import chunk_entries, pack_batch, pack_frames

__all__ = ["chunk_entries", "pack_batch", "pack_frames"]
