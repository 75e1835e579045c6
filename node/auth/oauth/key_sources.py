"""Where the keys for tokens come from: a file, or an address of the OAuth 2 server. Reading them blocks a thread."""

import asyncio
import contextlib
import json
import ssl
import urllib.request
from base64 import b64encode
from pathlib import Path
from typing import Final, NamedTuple, Protocol
from urllib.parse import unquote, urlsplit

import aiohttp

from cluster.backoff import Backoff
from node.auth.oauth.keys import Key, KeysError, read_keys
from node.config.pem import as_memory_file, clean_pem, read_pem
from node.config.textfile import TextError
from node.limits import HANDSHAKE_TIMEOUT_MS
from node.system.tls_client import verifying_context

KEYS_BYTES_MAX: Final = 256 << 10
FETCH_S_MAX: Final = HANDSHAKE_TIMEOUT_MS / 1000 / 2
"""Logins wait for the answer, and clients give up after ten seconds."""
RETRIES_MAX: Final = 2
"""Behind a load balancer, the next request often reaches a healthy server."""
BACKOFF_MS_MIN: Final = 100
BACKOFF_MS_MAX: Final = 400
_TRANSIENT_STATUSES: Final = (408, 429, 500, 502, 503, 504)


class KeySource(Protocol):
    """Supplies signing keys.

    Attributes:
        max_age_s: how long keys are cached, and so how long a revoked key is still accepted.
        refresh_interval_s: the same if the token names an unknown key. It limits the reads that forged key ids can
            cause.
    """

    max_age_s: float
    refresh_interval_s: float

    def read(self) -> list[Key]:
        """The keys as they are now. Blocks. Raises KeysError."""


class KeyFile:
    """A file in PEM, or a JSON Web Key Set."""

    max_age_s = refresh_interval_s = 1.0

    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self) -> list[Key]:
        try:
            with self._path.open("rb") as stream:
                data = stream.read(KEYS_BYTES_MAX + 1)
        except OSError as error:
            raise KeysError(f"cannot read {self._path}: {error.strerror or error}") from None
        return _read(data, str(self._path))


class JwksUrl:
    """The https URL of a JSON Web Key Set. Without `ca_file`, the system's CAs are trusted."""

    max_age_s = 600.0
    refresh_interval_s = 30.0

    def __init__(self, url: str, ca_file: Path | None) -> None:
        self._url = url
        self._ca_file = ca_file

    def read(self) -> list[Key]:
        try:
            # In an event loop of its own: the handshake and the certificates must not hold up the clients of the node.
            return asyncio.run(self._fetch_keys())
        except TimeoutError:
            raise KeysError(f"{self._url} does not answer in {FETCH_S_MAX:.0f} s") from None

    async def _fetch_keys(self) -> list[Key]:
        connector = aiohttp.TCPConnector(ssl=client_tls_context(self._ca_file))
        # A compressed response could be much longer than it seems.
        async with aiohttp.ClientSession(connector=connector, auto_decompress=False) as session:
            return await asyncio.wait_for(self._request_keys(session), FETCH_S_MAX)

    async def _request_keys(self, session: aiohttp.ClientSession) -> list[Key]:
        return _read(await _fetch(session, self._url), self._url)


class Issuer(JwksUrl):
    """An OpenID provider. The URL is that of its discovery document, whose `jwks_uri` is the address of the keys."""

    async def _request_keys(self, session: aiohttp.ClientSession) -> list[Key]:
        document = await _fetch(session, self._url)
        try:
            url = json.loads(document)["jwks_uri"]
        except (ValueError, RecursionError, KeyError, TypeError):
            raise KeysError(
                f"{self._url} is no discovery document with a jwks_uri: see oauth_issuer"
            ) from None
        if not isinstance(url, str) or not url.startswith("https://") or not url.isprintable():
            raise KeysError(f"the jwks_uri of {self._url} is no address that begins with https://")
        return _read(await _fetch(session, url), url)


def discovery_url(*, issuer: str, path: str) -> str:
    """Where an issuer has its discovery document. Both arguments may have a query."""
    base, _, query = issuer.partition("?")
    url = f"{base.rstrip('/')}/{path.lstrip('/')}"
    return f"{url}{'&' if '?' in path else '?'}{query}" if query else url


def client_tls_context(ca_file: Path | None) -> ssl.SSLContext:
    """The TLS context for requests to the server. Raises KeysError."""
    if ca_file is None:
        return verifying_context()
    try:
        with as_memory_file(read_pem(ca_file)) as path:
            return verifying_context(path)
    except TextError as error:
        raise KeysError(str(error)) from None
    except OSError:
        raise KeysError(f"{ca_file} is not a certificate in PEM") from None


class _TransientError(KeysError):
    """The same request may succeed in a moment."""


async def _fetch(session: aiohttp.ClientSession, url: str) -> bytes:
    backoff = Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX, factor=4)
    for _ in range(RETRIES_MAX):
        try:
            return await _request(session, url)
        except _TransientError:
            await asyncio.sleep(backoff.grow() / 1000)
    return await _request(session, url)


async def _request(session: aiohttp.ClientSession, url: str) -> bytes:
    where = url
    try:
        if proxy := proxy_for(url):
            where = f"{url} through the proxy {proxy.url}"
        async with session.get(
            url,
            allow_redirects=False,
            headers={"Accept-Encoding": "identity"},
            proxy=proxy.url if proxy else None,
            proxy_headers=proxy.headers if proxy else None,
        ) as response:
            if response.status != 200:
                kind = _TransientError if response.status in _TRANSIENT_STATUSES else KeysError
                raise kind(f"{url} answers {response.status}")
            try:
                return await response.content.readexactly(KEYS_BYTES_MAX + 1)
            except asyncio.IncompleteReadError as at_eof:
                return at_eof.partial
    except (aiohttp.ClientSSLError, ValueError) as error:  # ValueError: it cannot be an address
        raise KeysError(f"cannot fetch {where}: {error}") from None
    except (aiohttp.ClientError, OSError) as error:
        raise _TransientError(f"cannot fetch {where}: {error}") from None


def _read(data: bytes, where: str) -> list[Key]:
    if len(data) > KEYS_BYTES_MAX:
        raise KeysError(f"{where} has more than {KEYS_BYTES_MAX} bytes")
    try:
        return read_keys(clean_pem(data, "it"))
    except (KeysError, TextError) as error:
        raise KeysError(f"cannot use {where}: {error}") from None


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
