"""Shows the body of a message in JSON, as text or in base64. A long one is converted only while it is encoded."""

from base64 import b64encode
from codecs import getincrementaldecoder
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from node.management.api.responses.json_writer import LongText

PIECE_BYTES: Final = 48 << 10
"""A multiple of three, so that base64 pads only the last piece."""


def show_payload(payload: bytes, *, is_whole: bool) -> dict[str, str | LongText]:
    """Show a body or its beginning: as text if it is UTF-8, and otherwise in base64."""
    pieces = partial(_as_text, payload, is_whole=is_whole)
    try:
        deque(pieces(), maxlen=0)
    except UnicodeDecodeError:
        return show_base64(payload)
    return {"payload": _text_of(pieces, len(payload)), "payload_encoding": "string"}


def show_base64(payload: bytes) -> dict[str, str | LongText]:
    return {"payload": _text_of(partial(_as_base64, payload), len(payload)), "payload_encoding": "base64"}


def _text_of(pieces: Callable[[], Iterator[str]], size_bytes: int) -> str | LongText:
    return LongText(pieces, size_bytes) if size_bytes > PIECE_BYTES else "".join(pieces())


def _as_text(payload: bytes, *, is_whole: bool) -> Iterator[str]:
    """Raises UnicodeDecodeError, but not for a last character that was cut."""
    decoder = getincrementaldecoder("utf-8")()
    for at in range(0, len(payload), PIECE_BYTES):
        is_last = at + PIECE_BYTES >= len(payload)
        try:
            yield decoder.decode(payload[at : at + PIECE_BYTES], final=is_last)
        except UnicodeDecodeError as error:
            if is_whole or not is_last or error.end < len(error.object):
                raise
            yield error.object[: error.start].decode()


def _as_base64(payload: bytes) -> Iterator[str]:
    for at in range(0, len(payload), PIECE_BYTES):
        yield b64encode(payload[at : at + PIECE_BYTES]).decode()
