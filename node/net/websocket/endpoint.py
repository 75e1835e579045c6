"""What a port with WebSocket must know of the protocol that it carries."""

from collections.abc import Collection
from typing import NamedTuple


class Endpoint(NamedTuple):
    """The names of the protocol and of its settings are for the texts of refusals.

    Args:
        subprotocols: the preferred one first.
        origins: of the pages that are allowed, besides those on the host that a request names.
        raw_protocol_prefixes: one of them begins the stream of a client that speaks the protocol without WebSocket.
        logs_in_by_certificate: so browsers are asked for one.
        allows_text_frames: text messages are read like binary ones, and each chunk of the session leaves as one
            message: as text if it is UTF-8. Otherwise all is binary, and the boundaries of messages mean nothing.
        needs_subprotocol: False: a client that offers none is served too.
    """

    protocol: str
    subprotocols: tuple[str, ...]
    origins: Collection[str]
    raw_protocol_prefixes: tuple[bytes, ...]
    logs_in_by_certificate: bool
    origins_setting: str
    tls_setting: str
    tcp_port_settings: tuple[str, ...]
    allows_text_frames: bool = False
    needs_subprotocol: bool = True
