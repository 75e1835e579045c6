"""Reads the credentials and address of an HTTP request, and detects cross-site requests and DNS rebinding."""

import ipaddress
import socket
from base64 import b64decode
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final

from aiohttp import web

from node.auth.client_address import (
    ForwardedAddress,
    RelayedAddress,
    has_only_private_clients,
    hops_of,
    is_loopback,
    may_be_foreign_page,
)
from node.auth.forwarded_headers import forwarded_host, forwarded_scheme, is_forwarded

REBINDING_PSEUDO_ADDRESS: Final = "this machine, by a name of the Internet"
"""Replaces the address of a loopback request with a domain in `Host`, which may be DNS rebinding."""
PROXY_PSEUDO_ADDRESS: Final = "a proxy on this machine"
"""Replaces the address of a request that a local proxy has forwarded."""
PASSWORDS_OFF_TEXT: Final = (
    "passwords are switched off for HTTP: give a token in place of the password, or see http_password_users"
)
FORM_TYPES: Final = frozenset({"application/x-www-form-urlencoded", "multipart/form-data", "text/plain"})
"""Content types that a page may POST cross-site without a CORS preflight."""
HOSTS_FILE: Final = Path("/etc/hosts")
IS_LOGGED_IN_KEY: Final = web.RequestKey("is_logged_in", bool)
"""Set on a request whose login was accepted. The connections of strangers are closed before its own."""


def parse_login(header: str) -> tuple[str, str] | None:
    """Read user and password from an Authorization header; None if it is malformed, or neither Basic nor Bearer.

    A bearer token is the password of a user without a name, as in AMQP.
    """
    scheme, _, value = header.partition(" ")
    if scheme.lower() == "bearer" and value:
        return "", value
    if scheme.lower() != "basic":
        return None
    try:
        user, colon, password = b64decode(value, validate=True).decode().partition(":")
    except ValueError:  # not ASCII, not base64, or not UTF-8 inside
        return None
    return (user, password) if colon else None


def is_cross_site(request: web.BaseRequest) -> bool:
    """Whether a browser sends the request for a page of another site (CSRF).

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
    forwarded, host = forwarded_host(request), request.headers.get("Host", "")
    if page == (forwarded or host).lower():
        return False
    if not page or not is_forwarded(request) or (forwarded is not None and _name(forwarded) != _name(page)):
        return True
    return not _needs_preflight(request)


def address_of(request: web.BaseRequest) -> str:
    """The address from which a request comes, or `PROXY_PSEUDO_ADDRESS` or `REBINDING_PSEUDO_ADDRESS`.

    A loopback address alone does not prove a local caller. A proxy here passes on the requests of everybody. And
    whoever owns a name such as evil.example can point it here (DNS rebinding). If a browser here has a page of that
    site open, it takes the node for a part of the site, and lets the page send any request. In the same way, a
    browser in a private network lends its address to such a page, which can also add the headers of a proxy.
    """
    hosts = (request.headers.get("Host", ""), forwarded_host(request) or "")
    is_foreign = any(may_be_foreign_page(_name(host), request.headers.items()) for host in hosts)
    if is_forwarded(request):
        proxy = PROXY_PSEUDO_ADDRESS if is_loopback(request.remote) else request.remote or ""
        is_private = has_only_private_clients(request.headers.items()) and not is_foreign
        kind = ForwardedAddress if is_private else RelayedAddress
        return kind(proxy, hops_of(request.headers.items()))
    if is_loopback_with_domain_host(request):
        return REBINDING_PSEUDO_ADDRESS
    address = request.remote or ""
    return RelayedAddress(address) if is_foreign else address


def is_encrypted(request: web.BaseRequest) -> bool:
    """Whether a request has crossed no network in the clear, as far as a node can tell.

    A proxy's word counts. That guards against a mistake, and no more: whoever forges it has sent a valid password.
    """
    if (scheme := forwarded_scheme(request)) is not None:
        return scheme.lower() == "https"
    return request.secure or is_loopback(request.remote)


def is_loopback_with_domain_host(request: web.BaseRequest) -> bool:
    """Whether a request comes from this machine, and asks for a name that a site could own."""
    name = _name(request.headers.get("Host", ""))
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return is_loopback(request.remote) and "." in name and not name.endswith(".localhost")
    return False


def has_own_host_name(headers: Mapping[str, str]) -> bool:
    """Whether a request names this machine as its own file `/etc/hosts` does. No site can have such a name.

    It does not show that the request comes from here: a proxy on this machine may pass on the name that others ask for.
    """
    return _name(headers.get("Host", "")) in _own_names(HOSTS_FILE, socket.gethostname().lower())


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
    """The names in lines such as `127.0.1.1 box.example.org box`, where `name` is the host name in lower case.

    Names in other lines do not count: the file is also used to block sites.
    """
    try:
        lines = hosts.read_text(errors="replace").lower().splitlines()
    except OSError:
        return frozenset()
    entries = [line.partition("#")[0].split()[1:] for line in lines if name in line]
    return frozenset(each for names in entries if name in names for each in names)
