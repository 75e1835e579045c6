"""RabbitMQ's addresses of AMQP 1.0. Version 1 is the grammar of topology/destinations.py; version 2 is this.

    /queues/Q            the queue, which must exist
    /exchanges/X[/K]     the exchange, with the routing key K or an empty one

Its names are percent-encoded.
"""

import re
from typing import Final
from urllib.parse import quote, unquote

from node.limits import NAME_BYTES_MAX
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.session.topology.destinations import BadPath, Path, PathKind, parse_path

MANAGEMENT_ADDRESS: Final = "/management"
QUEUES_PREFIX: Final = "/queues/"
EXCHANGES_PREFIX: Final = "/exchanges/"
ADDRESS_SIZE_MAX: Final = len(EXCHANGES_PREFIX) + 2 * 3 * NAME_BYTES_MAX + 1

_BAD_ESCAPE: Final = re.compile("%(?![0-9A-Fa-f]{2})")


def parse_target(address: str, *, is_topic: bool = False) -> Path:
    """Unless the path `has_key`, the subject of each message is its routing key. Raises amqp:invalid-field.

    `is_topic`: a bare name is a topic, not a queue.
    """
    if address == PathKind.QUEUE.value:
        return Path(PathKind.EXCHANGE, "", "", has_key=False)
    if not address.startswith(EXCHANGES_PREFIX):
        path = parse_source(address, is_topic=is_topic)
        return path._replace(has_key=bool(path.key))
    exchange, _, key = address.removeprefix(EXCHANGES_PREFIX).partition("/")
    if exchange in ("", "amq.default") or "/" in key:
        raise _bad_address_error(address)
    return Path(PathKind.EXCHANGE, decode_name(exchange), decode_name(key))


def parse_source(address: str, *, is_topic: bool = False) -> Path:
    """Raises amqp:invalid-field."""
    if len(address) > ADDRESS_SIZE_MAX:
        raise _bad_address_error(address)
    if address.startswith(QUEUES_PREFIX) and address != QUEUES_PREFIX:
        return Path(PathKind.EXISTING_QUEUE, "", decode_name(address.removeprefix(QUEUES_PREFIX)))
    try:
        path = parse_path(topic_address(address) if is_topic and not address.startswith("/") else address)
    except BadPath:
        raise _bad_address_error(address) from None
    if path.kind is PathKind.QUEUE:
        check_one_line(path.key)
    return path


def queue_address(name: str) -> str:
    return QUEUES_PREFIX + encode_name(name)


def topic_address(key: str) -> str:
    return f"{PathKind.TOPIC.value}/{key.replace('/', '%2F')}"


def encode_name(name: str) -> str:
    return quote(name, safe="")


def decode_name(text: str) -> str:
    """Raises amqp:invalid-field."""
    if len(text) > 3 * NAME_BYTES_MAX:
        raise _too_long_error(text)
    if _BAD_ESCAPE.search(text):
        raise invalid_field(f"bad percent-encoding in '{text}'")
    try:
        return check_length(unquote(text, errors="strict"))
    except UnicodeDecodeError:
        raise invalid_field(f"'{text}' does not encode UTF-8") from None


def check_length(name: str) -> str:
    if len(name.encode()) > NAME_BYTES_MAX:
        raise _too_long_error(name)
    return name


def check_one_line(name: str) -> str:
    """A declaration would strip line breaks, and so concern another name."""
    if "\n" in name or "\r" in name:
        raise invalid_field(f"the name {name!r} has a line break")
    return name


def invalid_field(text: str) -> Amqp10Error:
    return Amqp10Error(Condition.INVALID_FIELD, text)


def _too_long_error(name: str) -> Amqp10Error:
    return invalid_field(f"a name or routing key has more than {NAME_BYTES_MAX} bytes: '{name[:40]}...'")


def _bad_address_error(address: str) -> Amqp10Error:
    return invalid_field(f"bad address '{address[:NAME_BYTES_MAX]}'")
