"""The `properties_key`, which identifies a binding among those with the same source and destination.

It is the URL-encoded routing key, and for a binding with arguments also `~` and a digest of them. Warren and RabbitMQ
make different digests. One of them is listed, and each is accepted, because tools store keys.
"""

import re
from base64 import urlsafe_b64encode
from collections.abc import Callable, Iterator, Sequence
from typing import Final, Literal
from urllib.parse import quote_plus, unquote_plus
from zlib import crc32

from node.broker.argument_tables import Arguments, encode_table
from node.broker.metadata.records import BindingRecord
from node.management.api.erlang_hash import hash_table
from node.message.nesting import has_more_values
from node.system.cooperative import filter_cooperatively, yield_if_due

type KeyStyle = Literal["warren", "rabbitmq"]
"""Whose digest is listed."""

HASHED_VALUES_MAX: Final = 64
HASHED_BYTES_MAX: Final = 2048
"""Larger arguments have only Warren's digest: RabbitMQ's would hold the event loop for too long."""
_EMPTY: Final = "~"
_WITH_DIGEST: Final = re.compile(r"(.*)~([A-Za-z0-9_-]{6})", re.DOTALL)


def properties_key(routing_key: str, arguments: Arguments, style: KeyStyle) -> str:
    key = quote_plus(routing_key, errors="surrogateescape").replace("~", "%7E")
    if not arguments:
        return key or _EMPTY
    if style == "rabbitmq" and _is_small(arguments):
        return f"{key}~{_digest_text(hash_table(arguments, widens_integers=True))}"
    return f"{key}~{_digest_text(crc32(encode_table(arguments)))}"


async def find_binding(bindings: Sequence[BindingRecord], segment: str) -> BindingRecord | None:
    """The binding that a decoded segment of a path names.

    A key belongs into a path URL-encoded once more. Some tools put it there as it is listed, so that it arrives
    decoded. That reading counts only if the first finds nothing: `%2523` is a key for both `#` and `%23`.
    """
    parts = _WITH_DIGEST.fullmatch(segment)
    key, digest = parts.groups() if parts else (segment, "")
    if segment == _EMPTY or _EMPTY not in key:
        routing_key = unquote_plus(key.removeprefix(_EMPTY), errors="surrogateescape")
        if found := await _find(bindings, lambda each: each.routing_key == routing_key, digest):
            return found
    return await _find_decoded(bindings, key, digest) or await _find_decoded(bindings, segment, "")


async def _find_decoded(bindings: Sequence[BindingRecord], key: str, digest: str) -> BindingRecord | None:
    """Decoding a path leaves a `+`, which in a listed key stands for a space."""
    key = key.replace(" ", "+")
    return await _find(bindings, lambda each: each.routing_key.replace(" ", "+") == key, digest)


async def _find(
    bindings: Sequence[BindingRecord], has_key: Callable[[BindingRecord], bool], digest: str
) -> BindingRecord | None:
    for each in await filter_cooperatively(has_key, bindings):
        if digest in _digests(each.arguments):
            return each
        await yield_if_due()
    return None


def _digests(arguments: Arguments) -> Iterator[str]:
    """RabbitMQ's depends on whether an integer came as JSON or over AMQP, which a binding does not record."""
    if not arguments:
        yield ""
        return
    yield _digest_text(crc32(encode_table(arguments)))
    if _is_small(arguments):
        yield _digest_text(hash_table(arguments, widens_integers=True))
        yield _digest_text(hash_table(arguments, widens_integers=False))


def _is_small(arguments: Arguments) -> bool:
    return (
        not has_more_values(arguments, HASHED_VALUES_MAX) and len(encode_table(arguments)) <= HASHED_BYTES_MAX
    )


def _digest_text(digest: int) -> str:
    return urlsafe_b64encode(digest.to_bytes(4, "big")).decode().rstrip("=")
