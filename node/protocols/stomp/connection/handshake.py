"""What a client's first frame says: its version, heartbeats and credentials."""

from typing import Final, NamedTuple

from node.protocols.stomp.connection.events import Connect
from node.protocols.stomp.wire.errors import StompError
from node.protocols.stomp.wire.frames import V10, VERSIONS, Frame, parse_unsigned, text_of, unescape_known

SEND_INTERVAL_MS_MIN: Final = 1000
INTERVAL_MS_MAX: Final = (1 << 31) - 1


class NegotiatedTerms(NamedTuple):
    """The intervals are those of the node's heartbeats, and of the client's. 0: there are none."""

    version: str = V10
    send_ms: int = 0
    receive_ms: int = 0


def negotiate(frame: Frame, receive_ms_min: int) -> tuple[NegotiatedTerms, Connect]:
    """`frame` was read without a version. Raises StompError."""
    if frame.command not in (b"CONNECT", b"STOMP"):
        raise StompError("Illegal command", "You must log in using CONNECT first")
    offered = {text_of(each.strip()) for each in frame.headers.get(b"accept-version", b"1.0").split(b",")}
    version = max(offered.intersection(VERSIONS), default=None)
    if version is None:
        raise StompError("Version mismatch", f"Supported versions are {','.join(VERSIONS)}\n")
    match [parse_unsigned(each) for each in frame.headers.get(b"heart-beat", b"0,0").split(b",", 2)]:
        case [int(promised_ms), int(wanted_ms)]:
            intervals_ms = (
                _clamp_heartbeat_ms(wanted_ms, SEND_INTERVAL_MS_MIN),
                _clamp_heartbeat_ms(promised_ms, receive_ms_min),
            )
        case _:
            raise StompError("Bad CONNECT", "'heart-beat' must be two numbers, such as 10000,10000")
    values = [_header_value(frame, name, version) for name in (b"login", b"passcode", b"host")]
    return NegotiatedTerms(version, *intervals_ms), Connect(*values)


def _clamp_heartbeat_ms(asked_ms: int, ms_min: int) -> int:
    return asked_ms and min(max(asked_ms, ms_min), INTERVAL_MS_MAX)


def _header_value(frame: Frame, name: bytes, version: str) -> str | None:
    """CONNECT has no escapes. The specification leaves open whether STOMP has them, and stomp.py writes them."""
    value = frame.headers.get(name)
    if value is None:
        return None
    if version == V10:
        return text_of(value.lstrip(b" "))
    return text_of(unescape_known(value) if frame.command == b"STOMP" else value)
