"""The settings of STOMP's ports."""

from dataclasses import dataclass

from node.limits import MESSAGE_SIZE_BYTES_MAX_DEFAULT


@dataclass(frozen=True, slots=True)
class StompOptions:
    """`anonymous_login`, `vhost` and `prefetch` stand in for headers that a client leaves out."""

    server: str = "Warren"
    is_websocket: bool = False
    body_bytes_max: int = MESSAGE_SIZE_BYTES_MAX_DEFAULT
    anonymous_login: tuple[str, str] | None = None
    logs_in_by_certificate: bool = False
    vhost: str = "/"
    prefetch: int = 0
    heartbeat_ms_min: int = 1000
