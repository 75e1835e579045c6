"""Before a connection is open: its steps, the SASL mechanisms, and Tune."""

from enum import Enum, auto
from typing import Final

from node.connection.lifecycle import Login
from node.limits import STREAM_FRAME_BYTES_MIN
from node.protocols.stream.options import StreamOptions
from node.protocols.stream.wire import requests
from node.protocols.stream.wire.codes import Code, StreamError

PLAIN, EXTERNAL = "PLAIN", "EXTERNAL"


class HandshakeState(Enum):
    """What the client must send next. It may skip the first two."""

    PROPERTIES = auto()
    MECHANISMS = auto()
    CREDENTIALS = auto()
    TUNE = auto()
    OPEN = auto()
    DONE = auto()


TRANSITIONS: Final[dict[HandshakeState, dict[type, HandshakeState]]] = {
    HandshakeState.PROPERTIES: {
        requests.PeerProperties: HandshakeState.MECHANISMS,
        requests.SaslHandshake: HandshakeState.CREDENTIALS,
        requests.SaslAuthenticate: HandshakeState.TUNE,
    },
    HandshakeState.MECHANISMS: {
        requests.SaslHandshake: HandshakeState.CREDENTIALS,
        requests.SaslAuthenticate: HandshakeState.TUNE,
    },
    HandshakeState.CREDENTIALS: {requests.SaslAuthenticate: HandshakeState.TUNE},
    HandshakeState.TUNE: {requests.Tune: HandshakeState.OPEN},
    HandshakeState.OPEN: {requests.Open: HandshakeState.DONE},
}


def mechanisms(options: StreamOptions, certified_user: str | None) -> list[str]:
    offered = {PLAIN: options.takes_passwords, EXTERNAL: options.logs_in_by_certificate and certified_user}
    return [name for name, is_offered in offered.items() if is_offered]


def login_of(request: requests.SaslAuthenticate, options: StreamOptions, certified_user: str | None) -> Login:
    """Raises StreamError, whose text has nothing of the response."""
    if request.mechanism not in mechanisms(options, certified_user):
        text = f"the SASL mechanism {request.mechanism[:64]!r} is not offered"
        raise StreamError(Code.SASL_MECHANISM_NOT_SUPPORTED, text)
    if request.mechanism == EXTERNAL:
        return Login(EXTERNAL, certified_user or "", "")
    try:
        _, user, password = request.response.decode().split("\0")
    except ValueError:
        raise StreamError(Code.SASL_ERROR, "the response to PLAIN is malformed") from None
    return Login(PLAIN, user, password)


def agreed_frame_max(tune: requests.Tune, options: StreamOptions) -> int:
    """A client that names no limit, or a higher one, gets what was offered."""
    return min(max(tune.frame_max or options.frame_max, STREAM_FRAME_BYTES_MIN), options.frame_max)
