"""What an ERROR frame says. Where RabbitMQ has words for an error, these are the same: clients compare them."""

from typing import Final

from node.errors import AmqpError, SoftError

QUOTED_BYTES_MAX: Final = 200


class StompError(SoftError):
    """An error that has no reply code. `title` is the header `message`. It ends the connection."""

    def __init__(self, title: str, text: str, subscription: bytes | None = None) -> None:
        super().__init__(text)
        self.title = title
        self.subscription = subscription


class FrameRefused(StompError):
    """One frame is wrong, and has had no effect. As in RabbitMQ, the connection goes on."""


def title_and_body_of(error: AmqpError) -> tuple[str, str]:
    """The header `message`, and the body."""
    if isinstance(error, StompError):
        return error.title, error.text
    return error.reply_name.lower(), error.reply_text


def quoted(text: bytes) -> str:
    """A client's text, for an error."""
    return text[:QUOTED_BYTES_MAX].decode(errors="replace") + "..." * (len(text) > QUOTED_BYTES_MAX)
