"""The keys of frames, the response codes, and the errors that have such a code."""

from enum import IntEnum
from typing import Final

from node.errors import (
    AccessRefused,
    AmqpError,
    ConnectionForced,
    ContentTooLarge,
    FrameError,
    InternalError,
    NotFound,
    PreconditionFailed,
    ResourceError,
)

RESPONSE_BIT: Final = 0x8000
"""This bit of a key makes a frame the response to that request."""


class Key(IntEnum):
    DECLARE_PUBLISHER = 1
    PUBLISH = 2
    PUBLISH_CONFIRM = 3
    PUBLISH_ERROR = 4
    QUERY_PUBLISHER_SEQUENCE = 5
    DELETE_PUBLISHER = 6
    SUBSCRIBE = 7
    DELIVER = 8
    CREDIT = 9
    STORE_OFFSET = 10
    QUERY_OFFSET = 11
    UNSUBSCRIBE = 12
    CREATE = 13
    DELETE = 14
    METADATA = 15
    METADATA_UPDATE = 16
    PEER_PROPERTIES = 17
    SASL_HANDSHAKE = 18
    SASL_AUTHENTICATE = 19
    TUNE = 20
    OPEN = 21
    CLOSE = 22
    HEARTBEAT = 23
    ROUTE = 24
    PARTITIONS = 25
    CONSUMER_UPDATE = 26
    EXCHANGE_COMMAND_VERSIONS = 27
    STREAM_STATS = 28
    CREATE_SUPER_STREAM = 29
    DELETE_SUPER_STREAM = 30
    RESOLVE_OFFSET_SPEC = 31


class Code(IntEnum):
    OK = 1
    NO_STREAM = 2
    SUBSCRIPTION_EXISTS = 3
    NO_SUBSCRIPTION = 4
    STREAM_EXISTS = 5
    UNAVAILABLE = 6
    SASL_MECHANISM_NOT_SUPPORTED = 7
    AUTHENTICATION_FAILURE = 8
    SASL_ERROR = 9
    SASL_CHALLENGE = 10
    SASL_LOOPBACK_ONLY = 11
    VHOST_ACCESS_FAILURE = 12
    UNKNOWN_FRAME = 13
    FRAME_TOO_LARGE = 14
    INTERNAL_ERROR = 15
    ACCESS_REFUSED = 16
    PRECONDITION_FAILED = 17
    NO_PUBLISHER = 18
    NO_OFFSET = 19
    SASL_CANNOT_CHANGE_MECHANISM = 20
    SASL_CANNOT_CHANGE_USER = 21


class StreamError(PreconditionFailed):
    """A refusal with a code for which there is no class in node/errors.py."""

    def __init__(self, code: Code, text: str) -> None:
        super().__init__(text)
        self.code = code


class FrameTooLarge(FrameError):
    """A frame is larger than the agreed size, in either direction."""


_CODES_BY_ERROR: Final = (
    (FrameTooLarge, Code.FRAME_TOO_LARGE),
    (FrameError, Code.UNKNOWN_FRAME),
    (ContentTooLarge, Code.FRAME_TOO_LARGE),
    (NotFound, Code.NO_STREAM),
    (AccessRefused, Code.ACCESS_REFUSED),
    (InternalError, Code.INTERNAL_ERROR),
    (ResourceError, Code.UNAVAILABLE),
    (ConnectionForced, Code.UNAVAILABLE),
)


def code_of(error: AmqpError) -> Code:
    if isinstance(error, StreamError):
        return error.code
    return next((code for kind, code in _CODES_BY_ERROR if isinstance(error, kind)), Code.PRECONDITION_FAILED)
