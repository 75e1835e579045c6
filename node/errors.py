"""Errors that are reported to a client: one exception class for each reply code of AMQP 0-9-1.

A soft error closes the channel, and a hard error closes the connection. The class has the reply code and its name. The
instance has the text for the client, and the method that failed.
"""

from typing import ClassVar, NamedTuple, Self

REPLY_TEXT_BYTES_MAX = 255
"""A reply-text is a shortstr."""
_ELLIPSIS = "..."


def drop_traceback(error: BaseException) -> None:
    """Drop the traceback of an error. Call this when the error is caught and not raised again.

    The traceback holds the frames of Python's stack, and such a frame may hold the error. Only the garbage collector
    would find this cycle, and until then all that the client has sent would stay in memory.
    """
    error.__traceback__ = error.__context__ = error.__cause__ = None


class Explanation(NamedTuple):
    """For people: the field of a request that is wrong, and why. `reason` is a text that also says where."""

    field: str
    cause: str
    reason: str


class AmqpError(Exception):
    """An error that is answered with channel.close or connection.close.

    Args:
        text: what is wrong, for the client. The name of the reply code is put before it.
        class_id: class of the method that failed. 0: the error does not come from a method.
        method_id: number of this method in its class, or 0.
    """

    reply_code: ClassVar[int] = 0
    reply_name: ClassVar[str] = ""
    by_reply_code: ClassVar[dict[int, type[AmqpError]]] = {}
    explanation: Explanation | None = None

    def __init__(self, text: str, class_id: int = 0, method_id: int = 0) -> None:
        super().__init__(text, class_id, method_id)
        self.text = text
        self.class_id = class_id
        self.method_id = method_id

    def __init_subclass__(cls, reply_code: int = 0, reply_name: str = "") -> None:
        """Register the class under its reply code. If two classes have the same code, the import fails."""
        super().__init_subclass__()
        if reply_code:
            if reply_code in AmqpError.by_reply_code:
                msg = f"reply code {reply_code} belongs to {AmqpError.by_reply_code[reply_code].__name__}"
                raise TypeError(msg)
            cls.reply_code = reply_code
            cls.reply_name = reply_name
            AmqpError.by_reply_code[reply_code] = cls

    def drop_traceback(self) -> None:
        drop_traceback(self)

    def explained(self, field: str, cause: str, *, lead: str = "") -> Self:
        """Add plain words for the HTTP API. Clients keep getting `text`, which often is RabbitMQ's Erlang term."""
        self.explanation = Explanation(field, cause, f"{lead}: {cause}" if lead else cause)
        return self

    @property
    def plain_text(self) -> str:
        return self.text if self.explanation is None else self.explanation.reason

    @property
    def reply_text(self) -> str:
        """`NAME - text`. It is truncated if it is too long for a shortstr, but never inside a character."""
        text = f"{self.reply_name} - {self.text}" if self.text else self.reply_name
        encoded = text.encode("utf-8", "replace")
        if len(encoded) <= REPLY_TEXT_BYTES_MAX:
            return encoded.decode()
        return encoded[: REPLY_TEXT_BYTES_MAX - len(_ELLIPSIS)].decode("utf-8", "ignore") + _ELLIPSIS

    def __str__(self) -> str:
        return self.reply_text


class SoftError(AmqpError):
    """Closes the channel. On channel 0 it closes the connection."""


class HardError(AmqpError):
    """Closes the connection."""


class ContentTooLarge(SoftError, reply_code=311, reply_name="CONTENT_TOO_LARGE"):
    """The content is larger than the server takes at present."""


class NoRoute(SoftError, reply_code=312, reply_name="NO_ROUTE"):
    """A mandatory message reached no queue. Only basic.return carries this code."""


class NoConsumers(SoftError, reply_code=313, reply_name="NO_CONSUMERS"):
    """An immediate message found no consumer. Nobody raises this; the specification names it."""


class AccessRefused(SoftError, reply_code=403, reply_name="ACCESS_REFUSED"):
    """The user has no permission to do that."""


class NotFound(SoftError, reply_code=404, reply_name="NOT_FOUND"):
    """There is no such queue, exchange, user or virtual host."""


class ResourceLocked(SoftError, reply_code=405, reply_name="RESOURCE_LOCKED"):
    """The queue belongs to another connection alone."""


class PreconditionFailed(SoftError, reply_code=406, reply_name="PRECONDITION_FAILED"):
    """The request conflicts with an existing entity, or with the state of the channel."""


class ConnectionForced(HardError, reply_code=320, reply_name="CONNECTION_FORCED"):
    """An operator closed the connection, or the node stops."""


class InvalidPath(HardError, reply_code=402, reply_name="INVALID_PATH"):
    """The client named an unknown virtual host. Nobody raises this: like RabbitMQ, Warren answers with 530."""


class FrameError(HardError, reply_code=501, reply_name="FRAME_ERROR"):
    """The frame cannot be decoded."""


class AmqpSyntaxError(HardError, reply_code=502, reply_name="SYNTAX_ERROR"):
    """The frame has a value that is not allowed."""


class CommandInvalid(HardError, reply_code=503, reply_name="COMMAND_INVALID"):
    """The method does not exist or is not allowed in this state."""


class ChannelError(HardError, reply_code=504, reply_name="CHANNEL_ERROR"):
    """The channel is not open, or the client opens it a second time."""


class UnexpectedFrame(HardError, reply_code=505, reply_name="UNEXPECTED_FRAME"):
    """The frame may not come after the frames before it."""


class ResourceError(HardError, reply_code=506, reply_name="RESOURCE_ERROR"):
    """The node has not enough memory or other resources for the request."""


class NotAllowed(HardError, reply_code=530, reply_name="NOT_ALLOWED"):
    """The client may not do this, whatever its permissions are."""


class AmqpNotImplemented(HardError, reply_code=540, reply_name="NOT_IMPLEMENTED"):
    """Warren does not have this feature."""


class InternalError(HardError, reply_code=541, reply_name="INTERNAL_ERROR"):
    """A fault of the node itself. `is_reported`: it is counted and logged; see node/session/faults.py."""

    is_reported = False

    def drop_traceback(self) -> None:
        """Keep the traceback, for the log."""
