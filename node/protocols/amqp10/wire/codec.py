"""Frames to runs and back: the compiled codec if it was built, else `reference.py`."""

try:
    from node.protocols.amqp10.wire._codec import find_sections, scan, to_runs, transfer_frames

    COMPILED = True
except ImportError:  # installed without a compiler
    from node.protocols.amqp10.wire.reference import find_sections, scan, to_runs, transfer_frames

    COMPILED = False

__all__ = ["COMPILED", "find_sections", "scan", "to_runs", "transfer_frames"]
