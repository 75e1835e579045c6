"""Before a connection runs: its settings, the SASL mechanisms, and `open` (sections 2.4 and 5.3)."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from node.connection.lifecycle import Login
from node.errors import AccessRefused
from node.limits import (
    AMQP10_IDLE_MS_MIN,
    CHANNEL_MAX_DEFAULT,
    FRAME_MAX_BYTES_DEFAULT,
    HEARTBEAT_S_DEFAULT,
    HEARTBEATS_MISSED_MAX,
    MESSAGE_SIZE_BYTES_MAX_DEFAULT,
)
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.frames import FRAME_BYTES_MIN, encode_frame
from node.protocols.amqp10.wire.performatives import Open
from node.protocols.amqp10.wire.types import Uint

PLAIN, EXTERNAL, ANONYMOUS = "PLAIN", "EXTERNAL", "ANONYMOUS"
CAPABILITIES = ("LINK_PAIR_V1_0", "ANONYMOUS-RELAY", "SHARED-SUBS", "DELAYED_DELIVERY")
SOLE_CONNECTION = "sole-connection-for-container"
_ENFORCEMENT_POLICY, _CLOSE_EXISTING = "sole-connection-enforcement-policy", 1
_WEAK_DETECTION = {"sole-connection-detection-policy": Uint(1)}
"""Only connections that have asked are compared."""
_VHOST_PREFIX = "vhost:"


@dataclass(frozen=True, slots=True, kw_only=True)
class Amqp10Options:
    """The settings of AMQP 1.0 connections.

    Args:
        properties: of the server's `open`.
        frame_max: the largest frame; 0: the default.
        channel_max: sessions of one connection; 0: as many as there are channel numbers.
        heartbeat_s: a client that is silent for so long is closed; 0: never.
        message_size_bytes_max: of all sections of a message.
        anonymous_user: the user of ANONYMOUS, and of clients without SASL; "": they are refused.
        takes_certificates: EXTERNAL is offered. Proton then never tries its password, even if the certificate names
            no user.
        has_sole_connections: also for clients that name no policy. Qpid JMS always asks like that.
    """

    container_id: str = "warren"
    properties: Mapping[str, Any] = field(default_factory=dict, hash=False)
    frame_max: int = FRAME_MAX_BYTES_DEFAULT
    channel_max: int = CHANNEL_MAX_DEFAULT
    heartbeat_s: int = HEARTBEAT_S_DEFAULT
    message_size_bytes_max: int = MESSAGE_SIZE_BYTES_MAX_DEFAULT
    anonymous_user: str = ""
    takes_passwords: bool = True
    takes_certificates: bool = True
    has_sole_connections: bool = False

    @property
    def frame_bytes_max(self) -> int:
        return self.frame_max or FRAME_MAX_BYTES_DEFAULT

    @property
    def idle_ms(self) -> int:
        """What `open` announces: half of the real threshold (section 2.4.5)."""
        return 1000 * self.heartbeat_s // HEARTBEATS_MISSED_MAX


def mechanisms(options: Amqp10Options, certified_user: str | None) -> tuple[str, ...]:
    """ANONYMOUS is last, because some clients take the first that they know."""
    offered = {PLAIN: options.takes_passwords, EXTERNAL: certified_user, ANONYMOUS: options.anonymous_user}
    return tuple(name for name, is_offered in offered.items() if is_offered)


def login_of(options: Amqp10Options, certified_user: str | None, mechanism: str, response: bytes) -> Login:
    """Raises AccessRefused, whose text has nothing of the response."""
    if mechanism == EXTERNAL and certified_user:
        return Login(mechanism, certified_user, "")
    if mechanism == ANONYMOUS and options.anonymous_user:
        return Login(mechanism, options.anonymous_user, "")
    if mechanism != PLAIN or not options.takes_passwords:
        raise AccessRefused(f"the SASL mechanism {mechanism!r} is not offered")
    try:
        _, user, password = response.decode().split("\0")
    except ValueError:
        raise AccessRefused("the response to PLAIN is malformed") from None
    return Login(mechanism, user, password)


def check_open(peer: Open) -> None:
    if peer.max_frame_size < FRAME_BYTES_MIN:
        raise Amqp10Error(Condition.INVALID_FIELD, f"max-frame-size is below {FRAME_BYTES_MIN}")
    if peer.idle_time_out and peer.idle_time_out < AMQP10_IDLE_MS_MIN:
        raise Amqp10Error(Condition.INVALID_FIELD, f"idle-time-out is below {AMQP10_IDLE_MS_MIN} ms")


def vhost_of(peer: Open) -> str | None:
    hostname = peer.hostname or ""
    return hostname.removeprefix(_VHOST_PREFIX) if hostname.startswith(_VHOST_PREFIX) else None


def wants_sole_connection(options: Amqp10Options, peer: Open) -> bool:
    """Whether the connection is to be the only one of its container."""
    return SOLE_CONNECTION in (peer.desired_capabilities or ()) and (
        options.has_sole_connections or _ENFORCEMENT_POLICY in (peer.properties or {})
    )


def closes_existing(peer: Open) -> bool:
    return (peer.properties or {}).get(_ENFORCEMENT_POLICY) == _CLOSE_EXISTING


def open_frame(
    options: Amqp10Options, peer: Open, *, channel_max: int, bytes_max: int, is_refusal: bool
) -> bytes:
    """A refusal has the property by which Qpid's clients know that a `close` with the reason follows."""
    body = Open(
        options.container_id,
        max_frame_size=options.frame_bytes_max,
        channel_max=channel_max,
        idle_time_out=options.idle_ms or None,
        offered_capabilities=(*CAPABILITIES, SOLE_CONNECTION)
        if wants_sole_connection(options, peer)
        else CAPABILITIES,
        properties={
            **options.properties,
            **(_WEAK_DETECTION if wants_sole_connection(options, peer) else {}),
            **({"amqp:connection-establishment-failed": True} if is_refusal else {}),
        },
    )
    frame = encode_frame(0, body)
    return frame if len(frame) <= bytes_max else encode_frame(0, replace(body, properties=None))
