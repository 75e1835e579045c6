"""Reads the body of a request, within the limits of its caller and its resource, and within the node's memory."""

import asyncio
from collections.abc import Callable, Iterator
from email.message import Message
from email.parser import BytesHeaderParser
from typing import Any, Final

from aiohttp import StreamReader, web

from node.errors import ResourceError, drop_traceback
from node.management.api import errors
from node.management.api.parsing.json_reader import (
    ONE_SHOT_BYTES_MAX,
    VALUES_MAX,
    VALUES_OF_ADMINISTRATOR_MAX,
    TooDeep,
    TooManyValues,
    read_json,
)
from node.management.api.parsing.models import ExactModel, Model
from node.management.api.request import NO_JSON, ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.definitions.files import describe_parse_error, record_repeated_keys
from node.session.flow_control.budget import NO_TENANT, Budget, FairQueue, Tenant
from node.session.flow_control.input_budget import STALL_TIMEOUT_MS

BULK_BYTES_PER_VALUE: Final = 50
"""An import takes some 200 bytes of memory for each value. Its body may have a tenth of the node's memory, so with one
value for each 50 bytes of that it stays below half."""
NOT_JSON_REASON: Final = "failed_to_parse_json"
"""RabbitMQ's reason for unparsable definitions. The cause goes into the field `file`."""
IMPORT_IN_PARTS_HINT: Final = "; `warren definitions import` sends definitions of any size, in parts"
STALL_CHECKS_MAX: Final = 8
"""While others wait for its memory, a body must arrive within so many checks."""
MESSAGE_COPIES: Final = 2
"""Of a body with messages: it is kept while they are cut out of it."""
FOUR_BYTE_CHAR_PREFIXES: Final = (b"\xf0", b"\xf1", b"\xf2", b"\xf3", b"\xf4", rb"\ud", rb"\uD")
"""How the characters that take four bytes begin. All characters of a text take as many as its widest."""

FILE_FIELD: Final = "file"
PARTS_MAX: Final = 16
HEADERS_BYTES_MAX: Final = 8 << 10
"""Of one part."""


class Bodies:
    """The long bodies of all users. Like unfinished messages, they take turns, and a user within its share goes on."""

    def __init__(self, bytes_max: Callable[[], int]) -> None:
        self._bytes_max = bytes_max
        self._budget: Budget[StreamReader] = Budget(bytes_max(), ())
        self._waiting: FairQueue[StreamReader] = FairQueue()
        self._changed = asyncio.Event()

    async def reserve(self, body: StreamReader, user: Tenant, size_bytes: int) -> None:
        """Wait for room. Meanwhile, requests whose bodies come too slowly are refused."""
        budget = self._budget
        budget.bytes_max = self._bytes_max()
        if not budget.is_within_share(user, size_bytes):
            self._waiting.add(body, NO_TENANT)
            try:
                await self._until(lambda: self._waiting.first() is body)
                while not self._fits(size_bytes):
                    await self._await_room(size_bytes)
            finally:
                self._waiting.remove(body)
                self._changed.set()
        budget.set(body, user, size_bytes)

    def _fits(self, size_bytes: int) -> bool:
        return not self._budget.holders or self._budget.size_bytes + size_bytes <= self._budget.bytes_max

    async def _await_room(self, size_bytes: int) -> None:
        budget = self._budget
        due = {each: each.total_bytes + budget.held_by(each) // STALL_CHECKS_MAX for each in budget.holders}
        try:
            async with asyncio.timeout(STALL_TIMEOUT_MS / 1000):
                await self._until(lambda: self._fits(size_bytes))
        except TimeoutError:
            for body, due_bytes in due.items():
                if body.total_bytes < due_bytes and not body.is_eof():
                    body.set_exception(TimeoutError())

    async def _until(self, is_reached: Callable[[], bool]) -> None:
        while not is_reached():
            self._changed.clear()
            await self._changed.wait()

    def weigh(self, body: StreamReader, user: Tenant, raw: bytearray, free_bytes: int) -> None:
        """Count a body at the size of its text. Raises 503 unless the texts and their values fit."""
        is_ascii = raw.isascii() and rb"\u" not in raw
        width_bytes = 1 if is_ascii else 4 if any(start in raw for start in FOUR_BYTE_CHAR_PREFIXES) else 2
        self.charge(body, user, len(raw) * width_bytes, free_bytes)

    def charge(self, body: StreamReader, user: Tenant, size_bytes: int, free_bytes: int) -> None:
        """Count a body that was read. Raises 503 unless twice as much fits."""
        self._budget.set(body, user, size_bytes)
        self._changed.set()
        if 2 * self._budget.size_bytes > free_bytes and not self._budget.is_within_share(user):
            raise ResourceError("low on memory: no room for so large a body now; try again, or send less")

    def remove(self, body: StreamReader) -> None:
        self._budget.remove(body)
        self._changed.set()


async def read_content(http: web.Request, resource: Resource, request: ApiRequest, bodies: Bodies) -> Any:
    """See `ApiRequest.content`. A compressed body is rejected: a small one can inflate to gigabytes.

    Raises:
        ApiError: 413, too large; 415, compressed; 400, nested too deep or truncated; 408, too slow.
        ResourceError: the node has no memory for it.
    """
    if http.headers.get("Content-Encoding", "identity").lower() != "identity":
        raise errors.ApiError(415, "bad_request", "the body must not be compressed")
    bytes_max = http.client_max_size
    values_max = VALUES_OF_ADMINISTRATOR_MAX if request.has_tag(Tag.ADMINISTRATOR) else VALUES_MAX
    advice = ""
    if resource.is_bulk:
        # An export grows with what the cluster holds, and that grows with the memory of its nodes.
        share_bytes = request.view.options.budget_bytes_max
        bytes_max = max(bytes_max, share_bytes)
        values_max = max(values_max, share_bytes // BULK_BYTES_PER_VALUE)
        advice = IMPORT_IN_PARTS_HINT
    inputs = resource.inputs(request.method)
    if inputs.has_messages:
        bytes_max += request.node.amqp_options.message_size_bytes_max
    # An import may take minutes, for which the others cannot wait. Only administrators send one.
    user = None if resource.is_bulk else Tenant("", request.caller.name)
    raw = await _read(http, bytes_max, bodies, user)
    if raw is None:
        raise errors.ApiError(413, "bad_request", f"the body has more than {bytes_max} bytes{advice}")
    if inputs.has_messages and user is not None:
        bodies.charge(http.content, user, MESSAGE_COPIES * len(raw), request.view.free_memory_bytes())
        return bytes(raw)
    if user is None:
        raw = uploaded_file(http.headers.get("Content-Type", ""), raw)
    elif len(raw) > ONE_SHOT_BYTES_MAX:
        bodies.weigh(http.content, user, raw, request.view.free_memory_bytes())
    repeated: list[str] = []
    is_exact = issubclass(inputs.body or Model, ExactModel)
    try:
        content = (
            await read_json(raw, values_max, repeated.append if resource.is_bulk or is_exact else None)
            if raw and not raw.isspace()
            else None
        )
    except TooDeep as error:
        raise errors.bad_request(str(error)) from None
    except ValueError as error:
        if resource.is_bulk:
            cause = describe_parse_error(error, "the file")
            raise errors.bad_request(NOT_JSON_REASON, {"file": cause}) from None
        return NO_JSON
    except TooManyValues as error:
        raise errors.ApiError(413, "bad_request", f"{error}{advice}") from None
    if is_exact and repeated:
        raise errors.bad_request(f"the field {repeated[0]!r} is given twice")
    record_repeated_keys(content, repeated)
    return content


async def _read(http: web.Request, bytes_max: int, bodies: Bodies, user: Tenant | None) -> bytearray | None:
    """The body. None: it is too large."""
    if (http.content_length or 0) > bytes_max:
        return None
    raw = bytearray()
    try:
        async for chunk in http.content.iter_any():
            if user is not None and len(raw) <= ONE_SHOT_BYTES_MAX < len(raw) + len(chunk):
                await bodies.reserve(http.content, user, http.content_length or bytes_max)
            raw += chunk
            if len(raw) > bytes_max:
                return None
    except ConnectionError as error:
        drop_traceback(error)
        raise errors.bad_request("the connection ended before the body did") from None
    except TimeoutError as error:
        drop_traceback(error)
        raise errors.ApiError(
            408, "bad_request", "the body comes too slowly, so nothing was changed"
        ) from None
    return raw


def uploaded_file(content_type: str, body: bytearray) -> bytearray:
    """Extracts the file from a multipart form (RFC 7578), as `curl -F file=@definitions.json` sends it.

    The body has already been read within its limit. aiohttp's reader does not limit the preamble or the data between
    parts, and the `email` parser would block the event loop on a large file.

    The form field `file`, or the whole body if it is not a form.

    Raises:
        ApiError: 400, the form is malformed or does not have exactly one such field.
    """
    header = Message()
    header["Content-Type"] = content_type
    boundary = header.get_boundary() if header.get_content_type() == "multipart/form-data" else None
    delimiter = f"--{boundary}".encode(errors="replace")
    if not boundary or delimiter not in body:
        return body
    files = [span for name, span in _parts(body, delimiter) if name == FILE_FIELD]
    if len(files) != 1:
        raise errors.bad_request(f"the form must have one field {FILE_FIELD!r}, and has {len(files)}")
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
