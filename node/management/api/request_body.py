"""Reads the body of a request, within the limits of its caller and its resource."""

from typing import Any, Final

from aiohttp import web

from node.config.textfile import TextError, decode
from node.errors import drop_traceback
from node.management.api import errors
from node.management.api.parsing.json_reader import (
    VALUES_MAX,
    VALUES_OF_ADMINISTRATOR_MAX,
    TooDeep,
    TooManyValues,
    read_json,
)
from node.management.api.parsing.multipart import uploaded_file
from node.management.api.request import NO_JSON, ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.definitions.files import note_repeated

BULK_BYTES_PER_VALUE: Final = 100
"""An import takes some 400 bytes of memory for each value. Its body may have a tenth of the node's memory, so with one
value for each 100 bytes of that it stays below half."""
NOT_JSON: Final = "failed_to_parse_json"
"""RabbitMQ's reason for unparsable definitions. The cause goes into the field `file`."""
IN_PARTS: Final = "; `warren definitions import` sends definitions of any size, in parts"


async def read_content(http: web.Request, resource: Resource, request: ApiRequest) -> Any:
    """See `ApiRequest.content`. A compressed body is rejected: a small one can inflate to gigabytes.

    Raises:
        ApiError: 413, too large; 415, compressed; 400, nested too deep or truncated.
    """
    if http.headers.get("Content-Encoding", "identity").lower() != "identity":
        raise errors.ApiError(415, "bad_request", "the body must not be compressed")
    bytes_max = http.client_max_size
    values_max = VALUES_OF_ADMINISTRATOR_MAX if request.has_tag(Tag.ADMINISTRATOR) else VALUES_MAX
    advice = ""
    if resource.is_bulk:
        # An export grows with what the cluster holds, and that grows with the memory of its nodes.
        share_bytes = request.node.core.frontend.context.options.budget_bytes_max
        bytes_max = max(bytes_max, share_bytes)
        values_max = max(values_max, share_bytes // BULK_BYTES_PER_VALUE)
        advice = IN_PARTS
    raw = await _read(http, bytes_max)
    if raw is None:
        raise errors.ApiError(413, "bad_request", f"the body has more than {bytes_max} bytes{advice}")
    if resource.is_bulk:
        raw = uploaded_file(http.headers.get("Content-Type", ""), raw)
    repeated: list[str] = []
    try:
        content = (
            await read_json(raw, values_max, repeated.append if resource.is_bulk else None)
            if raw and not raw.isspace()
            else None
        )
    except TooDeep as error:
        raise errors.bad_request(str(error)) from None
    except ValueError as error:
        if resource.is_bulk:
            raise errors.bad_request(NOT_JSON, {"file": _cause(raw, error)}) from None
        return NO_JSON
    except TooManyValues as error:
        raise errors.ApiError(413, "bad_request", f"{error}{advice}") from None
    note_repeated(content, repeated)
    return content


def _cause(raw: bytearray, error: ValueError) -> str:
    """Why a file is not JSON. The parser itself handles byte order marks, UTF-16 and UTF-32."""
    if isinstance(error, UnicodeDecodeError):
        try:
            decode(raw, "the file")
        except TextError as cause:
            return str(cause)
    return f"the file is not JSON: {error}"


async def _read(http: web.Request, bytes_max: int) -> bytearray | None:
    """The body. None: it is too large."""
    if (http.content_length or 0) > bytes_max:
        return None
    raw = bytearray()
    try:
        async for chunk in http.content.iter_any():
            raw += chunk
            if len(raw) > bytes_max:
                return None
    except ConnectionError as error:
        drop_traceback(error)
        raise errors.bad_request("the connection ended before the body did") from None
    return raw
