"""The proxy through which the OAuth 2 server is reached, as HTTPS_PROXY and NO_PROXY name it.

aiohttp's option trust_env would also send the passwords of `~/.netrc`, and takes no proxy without a scheme.
"""

import contextlib
import urllib.request
from base64 import b64encode
from typing import NamedTuple
from urllib.parse import unquote, urlsplit


class Proxy(NamedTuple):
    """The login is in `headers`, so that `url` may be logged."""

    url: str
    headers: dict[str, str]


def proxy_for(url: str) -> Proxy | None:
    """None if `url` is reached directly. The rules are botocore's, for S3. Raises ValueError."""
    server = urlsplit(url)
    address = urllib.request.getproxies().get(server.scheme)
    if not address or urllib.request.proxy_bypass(server.netloc.rpartition("@")[2]):
        return None
    with contextlib.suppress(ValueError):  # its text may quote the password
        return _parse(address if "://" in address else f"http://{address}")
    raise ValueError(f"{server.scheme.upper()}_PROXY is not http://[user:password@]host:port")


def _parse(address: str) -> Proxy:
    proxy = urlsplit(address)
    if proxy.scheme not in ("http", "https") or not proxy.hostname or proxy.port == 0:
        raise ValueError(address)
    login = f"{unquote(proxy.username or '')}:{unquote(proxy.password or '')}".encode()
    headers = {"Proxy-Authorization": f"Basic {b64encode(login).decode()}"} if proxy.username else {}
    return Proxy(f"{proxy.scheme}://{proxy.netloc.rpartition('@')[2]}", headers)
