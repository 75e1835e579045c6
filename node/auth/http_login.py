"""Reads from an HTTP request who sends it: user, password and address, and whether another site is behind it."""

import binascii
import ipaddress
import socket
from base64 import b64decode
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final

from aiohttp import web

from node.auth.client_address import is_loopback
from node.auth.forwarded_headers import forwarded_host, is_forwarded

BY_DOMAIN: Final = "this machine, by a name of the Internet"
"""Stands for the address of whoever asks so."""
VIA_PROXY: Final = "a proxy on this machine"
"""Stands for the address of whoever asks through one."""
FORM_TYPES: Final = frozenset({"application/x-www-form-urlencoded", "multipart/form-data", "text/plain"})
"""What a page may POST to another site without asking that site first."""
HOSTS: Final = Path("/etc/hosts")


def parse_login(header: str) -> tuple[str, str] | None:
    """Read user and password from an Authorization header; None if it is malformed, or neither Basic nor Bearer.

    A token that stands there alone is the password of a user without a name, as in AMQP.
    """
    scheme, _, value = header.partition(" ")
    if scheme.lower() == "bearer" and value:
        return "", value
    if scheme.lower() != "basic":
        return None
    try:
        user, colon, password = b64decode(value, validate=True).decode().partition(":")
    except (binascii.Error, UnicodeDecodeError):
        return None
    return (user, password) if colon else None


def is_from_other_site(request: web.BaseRequest) -> bool:
    """Whether a browser asks on behalf of a page that did not come from here.

    The browser adds the password that it remembers, and the user knows nothing of it. Programs send none of these
    headers. Browsers send `Sec-Fetch-Site` only over TLS or to their own machine, and `Origin` always.

    A proxy may hide the host that the browser has asked for, or its port. Then the kind of request decides: for another
    site, a browser sends only what a form could send, and no header such as the `X-Requested-With` of the node's page.
    """
    site = request.headers.get("Sec-Fetch-Site")
    if site is not None:
        return site not in ("same-origin", "none")
    origin = request.headers.get("Origin")
    if origin is None or "X-Requested-With" in request.headers:
        return False
    page = origin.partition("://")[2].lower()
    asked, host = forwarded_host(request), request.headers.get("Host", "")
    if page == (asked or host).lower():
        return False
    if not page or not is_forwarded(request) or (asked is not None and _name(asked) != _name(page)):
        return True
    return not _needs_preflight(request)


def address_of(request: web.BaseRequest) -> str:
    """The address from which a request comes, or `VIA_PROXY` or `BY_DOMAIN`.

    What this machine may do needs more than its address. A proxy here passes on the requests of everybody. And whoever
    owns a name such as evil.example can let it lead here. If a browser here has a page of that site open, it takes the
    node for a part of the site, and lets the page ask for everything.
    """
    if is_loopback(request.remote) and is_forwarded(request):
        return VIA_PROXY
    return BY_DOMAIN if is_asked_here_by_domain(request) else request.remote or ""


def is_asked_here_by_domain(request: web.BaseRequest) -> bool:
    """Whether a request comes from this machine, and asks for a name that a site could own."""
    name = _name(request.headers.get("Host", ""))
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return is_loopback(request.remote) and "." in name and not name.endswith(".localhost")
    return False


def is_asked_by_own_name(headers: Mapping[str, str]) -> bool:
    """Whether a request names this machine as its own file `/etc/hosts` does. No site can have such a name.

    It does not show that the request comes from here: a proxy on this machine may pass on the name that others ask for.
    """
    return _name(headers.get("Host", "")) in _own_names(HOSTS, socket.gethostname().lower())


def _needs_preflight(request: web.BaseRequest) -> bool:
    """Whether a browser would send this for another site only after a CORS preflight, which a node never grants."""
    has_own_type = "Content-Type" in request.headers and request.content_type not in FORM_TYPES
    return request.method not in ("GET", "HEAD", "POST") or has_own_type


def _name(host: str) -> str:
    """The name or address in a header such as `Host`, without the port."""
    host = host.lower()
    return host[1:].partition("]")[0] if host.startswith("[") else host.partition(":")[0].rstrip(".")


@cache
def _own_names(hosts: Path, name: str) -> frozenset[str]:
    """The names in lines such as `127.0.1.1 box.example.org box`. Args: name: of this machine, in small letters.

    Names in other lines do not count: people also write there which sites they never want to see.
    """
    try:
        lines = hosts.read_text(errors="replace").lower().splitlines()
    except OSError:
        return frozenset()
    found = [line.partition("#")[0].split()[1:] for line in lines if name in line]
    return frozenset(each for names in found if name in names for each in names)
