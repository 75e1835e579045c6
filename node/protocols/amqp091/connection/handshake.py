"""Before a connection runs: protocol header, server properties, SASL mechanisms, tuning (AMQP 2.2.4, 4.2.2).

Pure steps without state; `connection` keeps the state and calls them in turn.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from node import RABBITMQ_VERSION
from node.errors import AmqpError, AmqpSyntaxError, CommandInvalid, NotAllowed
from node.limits import (
    CHANNEL_MAX_DEFAULT,
    CHANNEL_MAX_MIN,
    FRAME_MAX_BYTES_DEFAULT,
    FRAME_MAX_BYTES_MIN,
    HEARTBEAT_S_DEFAULT,
    MESSAGE_SIZE_BYTES_MAX,
    MESSAGE_SIZE_BYTES_MAX_DEFAULT,
    RUN_BYTES_MAX_DEFAULT,
)
from node.message.field_types import Table, decode_table, encode_longstr, format_erlang_binary
from node.protocols.amqp091.wire import link_methods
from node.protocols.amqp091.wire.methods import (
    ConnectionStart,
    ConnectionTune,
    ConnectionTuneOk,
    method_frame,
)

PROTOCOL_HEADER: Final = b"AMQP\x00\x00\x09\x01"
"""The protocol header of this server; also its reply to an unsupported one (AMQP 4.2.2)."""
ACCEPTED_HEADERS: Final = (PROTOCOL_HEADER, b"AMQP\x01\x01\x00\x09")
"""The accepted protocol headers. The second is that of AMQP 0-9."""

CAPABILITIES: Final = (
    "publisher_confirms",
    "exchange_exchange_bindings",
    "basic.nack",
    "consumer_cancel_notify",
    "connection.blocked",
    "consumer_priorities",
    "authentication_failure_close",
    "per_consumer_qos",
    "direct_reply_to",
    link_methods.CAPABILITY,
)

TLS_HANDSHAKE: Final = b"\x16\x03"
"""The first bytes of a TLS ClientHello."""

MQTT_CONNECT: Final = b"\x10"
EXTERNAL: Final = "EXTERNAL"
"""The client's certificate names the user (RFC 4422, appendix A)."""
ANONYMOUS: Final = "ANONYMOUS"
"""The operator names the user (RFC 4505)."""

_TUNE_IDS: Final = (10, 30)


@dataclass(frozen=True, slots=True, kw_only=True)
class AmqpOptions:
    """The settings of AMQP connections.

    Args:
        product, version: the broker that Warren emulates. Clients adapt to it: kombu sends basic.qos with
            `global` to RabbitMQ 3.3 to 3.13 and to no other, and without it Celery's countdowns stall.
        cluster_name, cluster_id, platform, copyright, information: shown to clients as server properties too.
        frame_max: largest frame in bytes, 0 for no limit.
        channel_max: channels of one connection, 0 for no limit.
        heartbeat_s: interval that is proposed to clients; their answer counts. 0: none.
        message_size_bytes_max: largest body of a message.
        run_bytes_max: bound of the packed bytes of one Publish event; a larger message is a run of its own.
        mechanisms: which of MECHANISMS clients may log in with.
        anonymous_user: the user of ANONYMOUS logins; "": they are disabled.
        prefetch: of each consumer, until its channel gets a basic.qos; 0 for no limit.
        shared_prefetch: likewise, of all consumers of a channel together.
    """

    product: str = "RabbitMQ"
    version: str = RABBITMQ_VERSION
    cluster_name: str = "warren"
    cluster_id: str = ""
    platform: str = "Python"
    copyright: str = ""
    information: str = ""
    frame_max: int = FRAME_MAX_BYTES_DEFAULT
    channel_max: int = CHANNEL_MAX_DEFAULT
    heartbeat_s: int = HEARTBEAT_S_DEFAULT
    message_size_bytes_max: int = MESSAGE_SIZE_BYTES_MAX_DEFAULT
    run_bytes_max: int = RUN_BYTES_MAX_DEFAULT
    mechanisms: tuple[str, ...] = ("PLAIN", "AMQPLAIN")
    anonymous_user: str = ""
    prefetch: int = 0
    shared_prefetch: int = 0

    def __post_init__(self) -> None:
        assert self.frame_max == 0 or self.frame_max >= FRAME_MAX_BYTES_MIN, "frame_max is below the minimum"
        assert 0 <= self.channel_max <= 0xFFFF and 0 <= self.heartbeat_s <= 0xFFFF, (
            "does not fit connection.tune"
        )
        assert 0 < self.message_size_bytes_max <= MESSAGE_SIZE_BYTES_MAX, (
            "message_size_bytes_max is out of range"
        )
        assert all(mechanism in MECHANISMS for mechanism in self.mechanisms), "unknown mechanism"


def describe_wrong_header(header: bytes) -> str:
    """Why a protocol header is rejected, for the log."""
    if header.startswith(TLS_HANDSHAKE):
        return "it speaks TLS, and this port does not: see the setting amqps"
    if header.startswith(MQTT_CONNECT) and b"MQ" in header:
        return "it speaks MQTT, which has a port of its own: see the setting mqtt"
    if header.splitlines()[:1] in ([b"CONNECT"], [b"STOMP"]):
        return "it speaks STOMP, which has a port of its own: see the setting stomp"
    return f"bad protocol header {format_erlang_binary(header)}"


def is_wrong_header(data: bytes) -> bool:
    """Whether the first bytes of a connection, 8 or fewer, are no prefix of an accepted header."""
    return not any(header.startswith(data) for header in ACCEPTED_HEADERS)


@lru_cache(maxsize=8)  # a node has one AmqpOptions, and so two such frames
def start_frame(options: AmqpOptions, *, is_certified: bool) -> bytes:
    """The server's first method, as a frame. Args: is_certified: the client has shown a certificate."""
    capabilities: Table = dict.fromkeys(CAPABILITIES, True)
    properties: Table = {
        "capabilities": capabilities,
        "product": options.product,
        "version": options.version,
        "cluster_name": options.cluster_name,
        "platform": options.platform,
        "copyright": options.copyright,
        "information": options.information,
    }
    if options.cluster_id:
        properties["cluster_id"] = options.cluster_id
    offered = [*options.mechanisms]
    if is_certified:
        offered.append(EXTERNAL)
    if options.anonymous_user:
        offered.append(ANONYMOUS)
    mechanisms = " ".join(offered).encode()
    return method_frame(0, ConnectionStart(server_properties=properties, mechanisms=mechanisms))


def credentials(
    options: AmqpOptions, mechanism: str, response: bytes, certified_user: str | None = None
) -> tuple[str, str]:
    """User and password of a start-ok; the password may be empty. `certified_user` is as in `Connection`.

    Raises 503 if the mechanism is unknown or not offered, as EXTERNAL without TLS, and 502 for a malformed response.
    """
    if mechanism == EXTERNAL and certified_user is not None:
        return certified_user, ""
    if mechanism == ANONYMOUS and options.anonymous_user:
        return options.anonymous_user, ""
    read = MECHANISMS.get(mechanism)
    if read is None:
        msg = f"unknown authentication mechanism '{mechanism}'"
        raise CommandInvalid(msg)
    if mechanism not in options.mechanisms:
        msg = f"invalid authentication mechanism '{mechanism}'"
        raise CommandInvalid(msg)
    return read(response)


def tune(options: AmqpOptions) -> ConnectionTune:
    return ConnectionTune(
        channel_max=options.channel_max, frame_max=options.frame_max, heartbeat=options.heartbeat_s
    )


def check_tune_ok(options: AmqpOptions, tune_ok: ConnectionTuneOk) -> None:
    """Raise 530 if the client's values are above the server's proposal, or below the minimum."""
    _check_negotiated("frame_max", tune_ok.frame_max, FRAME_MAX_BYTES_MIN, options.frame_max)
    _check_negotiated("channel_max", tune_ok.channel_max, CHANNEL_MAX_MIN, options.channel_max)


def _check_negotiated(field: str, value: int, value_min: int, value_max: int) -> None:
    detail = " (no limit)" if field == "channel_max" and value == 0 else ""
    if value != 0 and value < value_min:
        msg = f"negotiated {field} = {value}{detail} is lower than the minimum allowed value ({value_min})"
        raise NotAllowed(msg, *_TUNE_IDS)
    if value_max != 0 and (value == 0 or value > value_max):
        msg = f"negotiated {field} = {value}{detail} is higher than the maximum allowed value ({value_max})"
        raise NotAllowed(msg, *_TUNE_IDS)


def _parse_sasl_plain(response: bytes) -> tuple[str, str]:
    """RFC 4616: authorization identity, user, password, separated by NUL."""
    parts = response.split(b"\0")
    if len(parts) != 3:
        raise _invalid_response(response)
    try:
        return parts[1].decode(), parts[2].decode()
    except UnicodeDecodeError:
        raise _invalid_response(response) from None


def _parse_amqplain(response: bytes) -> tuple[str, str]:
    """A table without its length, of LOGIN and PASSWORD."""
    try:
        table = decode_table(encode_longstr(response))
    except AmqpError:
        raise _invalid_response(response) from None
    user, password = table.get("LOGIN"), table.get("PASSWORD")
    if not isinstance(user, str) or not isinstance(password, str):
        msg = "AMQPLAIN auth info is missing LOGIN or PASSWORD field"
        raise AmqpSyntaxError(msg)
    return user, password


def _invalid_response(response: bytes) -> AmqpSyntaxError:
    return AmqpSyntaxError(f"response {format_erlang_binary(response)} invalid")


type Mechanism = Callable[[bytes], tuple[str, str]]
MECHANISMS: Final[dict[str, Mechanism]] = {"PLAIN": _parse_sasl_plain, "AMQPLAIN": _parse_amqplain}
"""How the response of a mechanism with a password is read. To add one, add it to `AmqpOptions.mechanisms`, too."""
