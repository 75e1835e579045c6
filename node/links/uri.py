"""The address of a broker, as in RabbitMQ's URI specification. No text that is made here has a password."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import quote, unquote

PORTS: Final = {"amqp": 5672, "amqps": 5671, "mqtt": 1883, "mqtts": 8883}
URI_SIZE_MAX: Final = 16_384
"""A token in place of the password may be long."""

_URI: Final = re.compile(
    r"(?P<scheme>[a-zA-Z]+)://"
    r"(?:(?P<user>[^:@/?#]*)(?::(?P<password>[^@/?#]*))?@)?"
    r"(?P<host>\[[0-9a-fA-F:.]+\]|[\w.-]{0,253})(?::(?P<port>[0-9]{0,5}))?"
    r"(?:/(?P<vhost>[^@/?#]*))?(?:\?(?P<query>[^@#]*))?"
)
_ESCAPING_HINT: Final = "in a user, password or vhost, write @ as %40, / as %2F, ? as %3F and # as %23"


@dataclass(slots=True, frozen=True)
class Uri:
    """`str` gives it without credentials and options. A part that is None was left out.

    `is_outsider`: no administrator has given it. It reaches this machine's loopback only where `link_targets` lists
    that, and does not count as a local client there.
    """

    scheme: str
    host: str
    port: int
    vhost: str | None = None
    user: str | None = None
    password: str | None = field(default=None, repr=False)
    options: Mapping[str, str] = field(default_factory=dict, repr=False, hash=False)
    is_outsider: bool = False

    @property
    def is_local(self) -> bool:
        """Without a host, it names this cluster."""
        return not self.host

    @property
    def has_tls(self) -> bool:
        return self.scheme.endswith("s")

    @property
    def protocol(self) -> str:
        return self.scheme.removesuffix("s")

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        port = "" if self.port == PORTS[self.scheme] else f":{self.port}"
        path = "" if self.vhost is None else f"/{quote(self.vhost, safe='')}"
        return f"{self.scheme}://{host}{port}{path}"


def with_vhost(text: str, vhost: str) -> str:
    """A valid URI as it was written, but for its vhost. The option by which AMQP 1.0 names one is removed."""
    start, _, query = text.strip().partition("?")
    scheme, _, rest = start.partition("://")
    options = [each for each in query.split("&") if each and not unquote(each).startswith("hostname=vhost:")]
    path = quote(vhost, safe="", errors="surrogateescape")
    moved = f"{scheme}://{rest.partition('/')[0]}/{path}"
    return f"{moved}?{'&'.join(options)}" if options else moved


def parse_uri(text: str, protocol: str = "amqp") -> Uri:
    """Raises ValueError, whose text quotes nothing: any part of a malformed URI may be its password."""
    if len(text) > URI_SIZE_MAX:
        raise ValueError(f"a URI has at most {URI_SIZE_MAX} characters")
    match = _URI.fullmatch(text.strip()) if text.strip().isprintable() else None
    if match is None:
        raise ValueError(f"expected {protocol}://user:password@host:port/vhost; {_ESCAPING_HINT}")
    scheme = match["scheme"].lower()
    if scheme not in (protocol, f"{protocol}s"):
        raise ValueError(f"the scheme must be {protocol} or {protocol}s")
    port = int(match["port"] or PORTS[scheme])
    if not 0 < port < 1 << 16:
        raise ValueError("the port must be from 1 to 65535")
    user, password, vhost = [each and unquote(each) for each in match.group("user", "password", "vhost")]
    if vhost and len(vhost.encode()) > 255:
        raise ValueError("the vhost has more than 255 bytes")
    pairs = [pair.partition("=") for pair in (match["query"] or "").split("&") if pair]
    options = {unquote(name): unquote(value) for name, _, value in pairs}
    for name in ("heartbeat", "connection_timeout", "stream_port", "delivery_limit"):
        if not re.fullmatch("[0-9]{1,9}", options.get(name, "0")):
            raise ValueError(f"the option {name} must be a number")
    if int(options.get("stream_port", 0)) >> 16:
        raise ValueError("the option stream_port must be from 0 to 65535")
    host = match["host"].strip("[]") or ("localhost" if match["port"] else "")
    return Uri(scheme, host, port, vhost or None, user, password, options)
