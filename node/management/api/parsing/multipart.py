"""Extracts the file from a multipart form (RFC 7578), as `curl -F file=@definitions.json` sends it.

The body has already been read within its limit. aiohttp's reader does not limit the preamble or the data between
parts, and the `email` parser would block the event loop on a large file.
"""

from collections.abc import Iterator
from email.message import Message
from email.parser import BytesHeaderParser
from typing import Final

from node.management.api import errors

FIELD: Final = "file"
PARTS_MAX: Final = 16
HEADERS_BYTES_MAX: Final = 8 << 10
"""Of one part."""


def uploaded_file(content_type: str, body: bytearray) -> bytearray:
    """The form field `file`, or the whole body if it is not a form.

    Raises:
        ApiError: 400, the form is malformed or does not have exactly one such field.
    """
    header = Message()
    header["Content-Type"] = content_type
    boundary = header.get_boundary() if header.get_content_type() == "multipart/form-data" else None
    delimiter = f"--{boundary}".encode(errors="replace")
    if not boundary or delimiter not in body:
        return body
    files = [span for name, span in _parts(body, delimiter) if name == FIELD]
    if len(files) != 1:
        raise errors.bad_request(f"the form must have one field {FIELD!r}, and has {len(files)}")
    return body[files[0]]


def _parts(body: bytearray, delimiter: bytes) -> Iterator[tuple[object, slice]]:
    """The name of each field, and the slice of its content."""
    at = body.find(delimiter) + len(delimiter)
    for _ in range(PARTS_MAX + 1):
        if body.startswith(b"--", at):
            return
        end = body.find(b"\r\n" + delimiter, at)
        blank = body.find(b"\r\n\r\n", at, min(end + 2, at + HEADERS_BYTES_MAX))
        if end < 0 or blank < 0:
            raise errors.bad_request(
                "the form is cut short, its lines do not end with CRLF, or a field has too long headers"
            )
        headers = BytesHeaderParser().parsebytes(bytes(body[at:blank]).lstrip())
        yield headers.get_param("name", header="Content-Disposition"), slice(blank + 4, end)
        at = end + 2 + len(delimiter)
    raise errors.bad_request(f"the form has more than {PARTS_MAX} fields")
