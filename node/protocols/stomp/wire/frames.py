"""One frame: a command, header lines, an empty line, a body, and NUL. The part before the body is its head.

Version 1.0 has no escapes, 1.1 has three, and 1.2 adds one for the carriage return. Input may have CRLF in any version.
"""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from node.errors import AmqpError, FrameError, PreconditionFailed
from node.limits import STOMP_HEAD_BYTES_MAX, STOMP_HEADERS_MAX
from node.message.field_types import LONG_MAX
from node.protocols.stomp.wire.errors import FrameRefused, StompError, quoted, title_and_body_of

V10, V11, V12 = VERSIONS = ("1.0", "1.1", "1.2")
HEARTBEAT: Final = b"\n"
DIGITS_MAX: Final = len(str(LONG_MAX))

Headers = dict[bytes, bytes]
"""Without escapes. Of a repeated header, the first one counts."""

_FRAME_GAP_PATTERN: Final = re.compile(rb"[\r\n\0]*")
_HEAD_END: Final = re.compile(rb"\n\r?\n")
_ESCAPE: Final = re.compile(rb"\\.?")
_CHARS_BY_ESCAPE: Final = {b"\\n": b"\n", b"\\r": b"\r", b"\\c": b":", b"\\\\": b"\\"}
_NEEDS_ESCAPE_PATTERN: Final = re.compile(rb"[\0\r\n:\\\x80-\xff]")
_PLAIN_CHARS: Final = _NEEDS_ESCAPE_PATTERN.sub(b"", bytes(range(256)))
_CARRIAGE_RETURN, _BACKSLASH = tuple(b"\r\\")
"""As numbers, `in` finds them several times faster."""
_BOOLEANS: Final = {b"true": True, b"false": False}


class Frame(NamedTuple):
    """`end` is the offset behind it."""

    command: bytes
    headers: Headers
    body: bytes
    end: int


class Incomplete(NamedTuple):
    """Read the frame again when it has `size_bytes`, or one of the bytes in `ends` comes. No `ends`: it is so long."""

    size_bytes: int
    ends: bytes = b""


def skip_gap(data: bytes, offset: int) -> int:
    """The offset behind heartbeats and padding."""
    gap = _FRAME_GAP_PATTERN.match(data, offset)
    assert gap is not None, "it may be empty"
    return gap.end()


def read_frame(data: bytes, offset: int, version: str | None, body_bytes_max: int) -> Frame | Incomplete:
    """The frame at `offset`. Without a version, its headers stay as they are. Raises 501, or 406 for a large body."""
    blank = _HEAD_END.search(data, offset, offset + STOMP_HEAD_BYTES_MAX)
    head = data[offset : blank.start() if blank else offset + STOMP_HEAD_BYTES_MAX]
    if 0 in head:
        raise FrameError("a frame ends before the empty line behind its headers")
    if head.count(b"\n") > STOMP_HEADERS_MAX + (blank is None):
        raise FrameError(f"a frame has more than {STOMP_HEADERS_MAX} headers")
    if blank is None:
        if len(head) == STOMP_HEAD_BYTES_MAX:
            raise FrameError(f"the headers of a frame have more than {STOMP_HEAD_BYTES_MAX} bytes")
        return Incomplete(STOMP_HEAD_BYTES_MAX, b"\n\0")
    command, headers = _parse_head(head, version)
    start = blank.end()
    # Some clients copy all headers of a MESSAGE into their ACK, which has no body.
    if command == b"SEND" and b"content-length" in headers:
        end = start + _content_length(headers[b"content-length"], body_bytes_max)
        if end >= len(data):
            return Incomplete(end + 1 - offset)
        if data[end]:
            raise FrameError("no NUL follows the body: content-length must count bytes, not characters")
    elif (end := data.find(0, start, start + body_bytes_max + 1)) < 0:
        if len(data) - start > body_bytes_max:
            raise PreconditionFailed(f"message size is larger than configured max size {body_bytes_max}")
        return Incomplete(start + body_bytes_max + 1 - offset, b"\0")
    return Frame(command, headers, data[start:end], end + 1)


def _parse_head(head: bytes, version: str | None) -> tuple[bytes, Headers]:
    if _CARRIAGE_RETURN in head:
        head = head.replace(b"\r\n", b"\n").removesuffix(b"\r")
    command, *lines = head.split(b"\n")
    has_escapes = _BACKSLASH in head and version in (V11, V12)
    headers: Headers = {}
    for line in lines:
        name, colon, value = line.partition(b":")
        if not (name and colon):  # the line is not quoted: it may be a password
            raise FrameError("a header is not of the form name:value")
        if has_escapes:
            name, value = _ESCAPE.sub(_unescape, name), _ESCAPE.sub(_unescape, value)
        if name not in headers:
            headers[name] = value.lstrip(b" ") if version == V10 else value
    return command, headers


def _unescape(match: re.Match[bytes]) -> bytes:
    if match[0] not in _CHARS_BY_ESCAPE:
        raise FrameError(f"a header has the unknown escape '{quoted(match[0])}'")
    return _CHARS_BY_ESCAPE[match[0]]


def unescape_known(text: bytes) -> bytes:
    return _ESCAPE.sub(lambda match: _CHARS_BY_ESCAPE.get(match[0], match[0]), text)


def _content_length(text: bytes, bytes_max: int) -> int:
    size_bytes = parse_unsigned(text)
    if size_bytes is None:
        raise FrameError(f"content-length '{quoted(text)}' is not a number")
    if size_bytes > bytes_max:
        raise PreconditionFailed(f"message size {size_bytes} is larger than configured max size {bytes_max}")
    return size_bytes


# Values of headers


def parse_unsigned(text: bytes) -> int | None:
    digits = text.strip()
    if not digits.isdigit() or len(digits) > DIGITS_MAX:
        return None
    return number if (number := int(digits)) <= LONG_MAX else None


def number_in(headers: Headers, name: bytes, value_max: int = LONG_MAX) -> int:
    """The value of a header that is there. Raises FrameRefused."""
    value = parse_unsigned(headers[name])
    if value is None or value > value_max:
        raise FrameRefused("Invalid header", f"'{quoted(name)}' must be a number from 0 to {value_max}.\n")
    return value


def require_header(frame: Frame, name: bytes) -> bytes:
    if name not in frame.headers:
        text = f"\"{frame.command.decode()}\" must include a '{name.decode()}' header\n"
        raise FrameRefused(f"Missing {name.decode()}", text)
    return frame.headers[name]


def flag_in(headers: Headers, name: bytes, *, default: bool = False) -> bool:
    """Python's clients send `True`. As in RabbitMQ, what is neither true nor false counts as absent."""
    return _BOOLEANS.get(headers.get(name, b"").lower(), default)


def text_of(value: bytes) -> str:
    return value.decode(errors="surrogateescape")


# Output


def escape(text: bytes, version: str) -> bytes:
    """A header's value. No frame can carry NUL or what is not UTF-8, so that becomes U+FFFD."""
    if not _NEEDS_ESCAPE_PATTERN.search(text):
        return text
    text = text.decode(errors="replace").replace("\0", "\ufffd").encode()
    if version != V10:
        text = text.replace(b"\\", b"\\\\").replace(b":", b"\\c")
    if version == V12:
        text = text.replace(b"\r", b"\\r")
    return text.replace(b"\n", b"\\n")  # also in 1.0, or a publisher could add lines


def header_line(name: bytes, value: bytes, version: str) -> bytes:
    return b"%b:%b\n" % (escape(name, version).replace(b":", b"\\c"), escape(value, version))


def header_lines(headers: Headers, version: str) -> bytes:
    """Nothing needs an escape if the colon and the newline of each line are the only bytes that are not plain."""
    lines = b"\n".join([*map(b":".join, headers.items()), b""])
    if len(lines.translate(None, _PLAIN_CHARS)) == 2 * len(headers):
        return lines
    return b"".join([header_line(name, value, version) for name, value in headers.items()])


def connected_frame(version: str, *, server: str, session: str, heartbeat_ms: tuple[int, int]) -> bytes:
    beats = ",".join(map(str, heartbeat_ms))
    return f"CONNECTED\nserver:{server}\nsession:{session}\nheart-beat:{beats}\nversion:{version}\n\n\0\n".encode()


def receipt_frames(receipts: Iterable[bytes | None], version: str) -> list[bytes]:
    return [
        b"RECEIPT\nreceipt-id:%b\n\n\0\n" % escape(each, version) for each in receipts if each is not None
    ]


def error_frame(error: AmqpError, receipt: bytes | None, version: str) -> bytes:
    title, text = title_and_body_of(error)
    body = text.replace("\0", "\ufffd").encode(errors="replace")
    headers = {
        b"message": title.encode(),
        b"content-type": b"text/plain",
        b"version": ",".join(VERSIONS).encode(),
        b"subscription": error.subscription if isinstance(error, StompError) else None,
        b"receipt-id": receipt,
        b"content-length": b"%d" % len(body),
    }
    lines = [header_line(name, value, version) for name, value in headers.items() if value is not None]
    return b"ERROR\n%b\n%b\0\n" % (b"".join(lines), body)
