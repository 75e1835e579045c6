"""Frames to runs (`scan`) and back (`content_frames`): the compiled codec if it was built, else `reference.py`."""

from node.message import codec as message_codec

try:
    from node.protocols.amqp091.wire._codec import content_frames, scan

    COMPILED = message_codec.COMPILED  # True: both extensions were built
except ImportError:  # installed without a compiler
    from node.protocols.amqp091.wire.reference import content_frames, scan

    COMPILED = False

__all__ = ["COMPILED", "content_frames", "scan"]
