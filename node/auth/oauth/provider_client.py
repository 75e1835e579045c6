"""Requests to the OAuth 2 server, with its CA, the proxy, a time limit and a size limit."""

import asyncio
import contextlib
import ssl
import urllib.request
from base64 import b64encode
from collections.abc import Callable, Coroutine, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import unquote, urlsplit

import aiohttp

from cluster.backoff import Backoff
from node.auth.client_tls import load_client_tls
from node.fatal_errors import ConfigError
from node.limits import HANDSHAKE_TIMEOUT_MS

ANSWER_BYTES_MAX: Final = 256 << 10
FETCH_S_MAX: Final = HANDSHAKE_TIMEOUT_MS / 1000 / 2
"""Logins wait for the answer, and clients give up after ten seconds."""
RETRIES_MAX: Final = 2
"""Behind a load balancer, the next request often reaches a healthy server."""
BACKOFF_MS_MIN: Final = 100
BACKOFF_MS_MAX: Final = 400
_TRANSIENT_STATUSES: Final = (408, 429, 500, 502, 503, 504)


class ProviderError(Exception):
    """The server gave no answer that can be used. The text is one line for an operator."""


class _TransientError(ProviderError):
    """The same request may succeed in a moment."""


def discovery_url(*, issuer: str, path: str) -> str:
    """Where an issuer has its discovery document. Both arguments may have a query."""
    base, _, query = issuer.partition("?")
    url = f"{base.rstrip('/')}/{path.lstrip('/')}"
    return f"{url}{'&' if '?' in path else '?'}{query}" if query else url


def converse[T](
    url: str, ca_file: Path | None, talk: Callable[[aiohttp.ClientSession], Coroutine[Any, Any, T]]
) -> T:
    """Run the requests of `talk` to the server of `url`. Blocks its thread. Raises ProviderError."""

    async def run() -> T:
        connector = aiohttp.TCPConnector(ssl=client_tls_context(ca_file))
        # A compressed response could be much longer than it seems.
        async with aiohttp.ClientSession(connector=connector, auto_decompress=False) as session:
            return await asyncio.wait_for(talk(session), FETCH_S_MAX)

    try:
        # In an event loop of its own: the handshake and the certificates must not hold up the clients of the node.
        return asyncio.run(run())
    except TimeoutError:
        raise ProviderError(f"{url} does not answer in {FETCH_S_MAX:.0f} s") from None


def client_tls_context(ca_file: Path | None) -> ssl.SSLContext:
    """The TLS context for requests to the server. Raises ProviderError."""
    try:
        return load_client_tls(lambda name: f"oauth_{name}", ca=ca_file, certificate=None, key=None)
    except (ConfigError, OSError) as error:
        raise ProviderError(str(error)) from None


async def fetch(session: aiohttp.ClientSession, url: str) -> bytes:
    """The body of a document, which is cut off one byte after `ANSWER_BYTES_MAX`. Raises ProviderError."""
    backoff = Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX, factor=4)
    for _ in range(RETRIES_MAX):
        try:
            return await _get(session, url)
        except _TransientError:
            await asyncio.sleep(backoff.grow() / 1000)
    return await _get(session, url)


async def _get(session: aiohttp.ClientSession, url: str) -> bytes:
    status, body = await request(session, url)
    if status != 200:
        kind = _TransientError if status in _TRANSIENT_STATUSES else ProviderError
        raise kind(f"{url} answers {status}")
    return body


async def request(
    session: aiohttp.ClientSession,
    url: str,
    *,
    form: Mapping[str, str] | None = None,
    headers: Mapping[str, str] | None = None,
) -> tuple[int, bytes]:
    """The status and the body of one GET, or of one POST of `form`. Raises ProviderError."""
    where = url
    try:
        if proxy := proxy_for(url):
            where = f"{url} through the proxy {proxy.url}"
        async with session.request(
            "GET" if form is None else "POST",
            url,
            data=form,
            allow_redirects=False,
            headers={"Accept-Encoding": "identity", **(headers or {})},
            proxy=proxy.url if proxy else None,
            proxy_headers=proxy.headers if proxy else None,
        ) as response:
            try:
                return response.status, await response.content.readexactly(ANSWER_BYTES_MAX + 1)
            except asyncio.IncompleteReadError as at_eof:
                return response.status, at_eof.partial
    except (aiohttp.ClientSSLError, ValueError) as error:  # ValueError: it cannot be an address
        raise ProviderError(f"cannot fetch {where}: {error}") from None
    except (aiohttp.ClientError, OSError) as error:
        raise _TransientError(f"cannot fetch {where}: {error}") from None


class Proxy(NamedTuple):
    """The login is in `headers`, so that `url` may be logged."""

    url: str
    headers: dict[str, str]


def proxy_for(url: str) -> Proxy | None:
    """The proxy through which the OAuth 2 server is reached, as HTTPS_PROXY and NO_PROXY name it.

    aiohttp's option trust_env would also send the passwords of `~/.netrc`, and takes no proxy without a scheme.

    None if `url` is reached directly. The rules are botocore's, for S3. Raises ValueError.
    """
    server = urlsplit(url)
    address = urllib.request.getproxies().get(server.scheme)
    if not address or urllib.request.proxy_bypass(server.netloc.rpartition("@")[2]):
        return None
    with contextlib.suppress(ValueError):  # its text may quote the password
        return _parse_proxy(address if "://" in address else f"http://{address}")
    raise ValueError(f"{server.scheme.upper()}_PROXY is not http://[user:password@]host:port")


def _parse_proxy(address: str) -> Proxy:
    proxy = urlsplit(address)
    if proxy.scheme not in ("http", "https") or not proxy.hostname or proxy.port == 0:
        raise ValueError(address)
    login = f"{unquote(proxy.username or '')}:{unquote(proxy.password or '')}".encode()
    headers = {"Proxy-Authorization": f"Basic {b64encode(login).decode()}"} if proxy.username else {}
    return Proxy(f"{proxy.scheme}://{proxy.netloc.rpartition('@')[2]}", headers)
