"""The HTTP client with which a node reaches the other site, at any of the URLs in `standby_of`.

The password is only in a header, so no error has it. The client follows no redirect, and uses no proxy.
"""

import asyncio
import contextlib
import json
import os
import ssl
from base64 import b64encode
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable
from typing import Any

import aiohttp

from node.auth.remote.backend import client_tls_context
from node.config.primary_urls import without_credentials
from node.config.settings import Config, ConfigError

CONNECT_S_MAX = 3.0
QUERY_TIMEOUT_S = 5.0
SILENT_S_MAX = 45.0
"""A primary may be silent for most of this while it looks for a cut."""
PROBE_S = 5.0
"""After this much silence, the client checks that the node is still there. So a black hole is noticed early."""
ANSWER_BYTES_MAX = 1 << 20
BUFFER_BYTES = 1 << 20
REASON_CHARACTERS_MAX = 400

Json = dict[str, Any]


class PrimaryError(Exception):
    """One line that names the URL. `status` is that of the answer, or 0 without one."""

    def __init__(self, text: str, status: int = 0) -> None:
        super().__init__(text)
        self.status = status

    @property
    def is_refusal(self) -> bool:
        """Whether the request was understood, and has changed nothing."""
        return 400 <= self.status < 500


class PrimaryClient:
    """It stays with one URL until that fails. The constructor raises ConfigError, and all methods PrimaryError.

    Attributes:
        name: by which the other site knows this one.
    """

    def __init__(self, config: Config) -> None:
        self._config = config
        self.urls = list(dict.fromkeys(map(without_credentials, config.standby_of)))
        self._user, password = config.standby_account
        self._headers = {"Authorization": f"Basic {b64encode(f'{self._user}:{password}'.encode()).decode()}"}
        self._tls_mtimes = self._read_tls_mtimes()
        self._tls = self._load_tls()
        self.name = config.standby_name or self._user
        self.url = self.urls[0]

    async def site(self) -> Json:
        """`GET /api/standby` of the node that answers first. A cluster's answer goes before a standby's."""
        asked = {asyncio.ensure_future(self._site_at(url)): url for url in self.urls}
        pending = set(asked)
        try:
            while pending:
                done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    if isinstance(site := task.result(), dict) and site["role"] != "standby":
                        self.url = asked[task]
                        return site
        finally:
            for task in pending:
                task.cancel()
        answers = [task.result() for task in asked]
        if sites := [each for each in answers if isinstance(each, dict)]:
            return sites[0]
        raise _combine_errors([each for each in answers if isinstance(each, PrimaryError)])

    async def put(self, path: str, body: Json) -> Json:
        """It must be idempotent: each URL is tried. `path` is below /api/standby."""
        errors = []
        for url in self._rotated_urls():
            try:
                async with self._request(url, "PUT", path, body) as response:
                    return await _read_json(response)
            except PrimaryError as error:
                errors.append(error)
        raise _combine_errors(errors)

    async def stream(self, path: str, body: Json) -> AsyncGenerator[bytes]:
        """The answer to a POST, from the first URL that gives one."""
        errors = []
        for url in self._rotated_urls():
            has_begun = False
            try:
                async with self._request(url, "POST", path, body) as response:
                    try:
                        while chunk := await self._await_with_probes(url, response.content.readany()):
                            has_begun = True
                            yield chunk
                    except aiohttp.ClientError:
                        if chunk := _take_unread(response.content):
                            has_begun = True
                            yield chunk
                        raise
                    return
            except PrimaryError as error:
                if has_begun:
                    raise
                errors.append(error)
        raise _combine_errors(errors)

    def rotate_url(self) -> None:
        """Begin with the next URL from now on."""
        self.url = self.urls[(self.urls.index(self.url) + 1) % len(self.urls)]

    def _rotated_urls(self) -> list[str]:
        start = self.urls.index(self.url)
        return self.urls[start:] + self.urls[:start]

    async def _site_at(self, url: str) -> Json | PrimaryError:
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S), self._request(url, "GET", "", None) as response:
                site = await _read_json(response)
        except TimeoutError:
            return PrimaryError(f"{url} does not answer")
        except PrimaryError as error:
            return error
        if not {"role", "cluster_id", "predecessor", "retirement"} <= site.keys():
            return PrimaryError(f"{url} is no node of Warren: correct standby_of")
        return site

    @contextlib.asynccontextmanager
    async def _request(
        self, url: str, method: str, path: str, body: Json | None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """An answer with a status of success."""
        try:
            async with self._session() as session:
                target = f"{url}/api/standby{path}"
                sent = session.request(
                    method, target, json=body, headers=self._headers, allow_redirects=False
                )
                async with await self._await_with_probes(url, sent) as response:
                    if response.status >= 300:
                        raise self._refusal(url, response.status, await _read_json(response))
                    if method != "GET":
                        self.url = url
                    yield response
        except (aiohttp.ClientError, OSError) as error:
            raise PrimaryError(f"{url} {_describe_failure(error)}") from None

    def _session(self) -> aiohttp.ClientSession:
        if (stamp := self._read_tls_mtimes()) != self._tls_mtimes:
            self._tls_mtimes = stamp
            with contextlib.suppress(ConfigError):  # perhaps only one of two files is there yet
                self._tls = self._load_tls()
        return aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(ssl=self._tls or True),
            timeout=aiohttp.ClientTimeout(connect=CONNECT_S_MAX, sock_read=SILENT_S_MAX),
            read_bufsize=BUFFER_BYTES,
        )

    async def _await_with_probes[T](self, url: str, work: Awaitable[T]) -> T:
        task = asyncio.ensure_future(work)
        try:
            while not (await asyncio.wait([task], timeout=PROBE_S))[0]:
                if not await self._is_alive(url) and not task.done():
                    raise TimeoutError
            return task.result()
        finally:
            task.cancel()

    async def _is_alive(self, url: str) -> bool:
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S), self._session() as session:
                await session.head(f"{url}/health/live", allow_redirects=False)
        except aiohttp.ClientConnectorError as error:
            return isinstance(
                error.os_error, ConnectionRefusedError
            )  # a node that stops still ends its answers
        except aiohttp.ClientError, OSError:
            return False
        return True

    def _refusal(self, url: str, status: int, answer: Json) -> PrimaryError:
        reason = " ".join(str(answer.get("reason", "")).split())[:REASON_CHARACTERS_MAX]
        if status == 401:
            text = (
                f"refuses the user {self._user!r} ({reason}): it needs the right password and the tag standby"
            )
        elif answer.get("error") == "standby":
            text = "is a standby itself, or is this node: standby_of must name the cluster that serves"
        elif status in (404, 405):
            text = "serves no standby: correct standby_of, or upgrade that cluster"
        else:
            text = f"answers {status}{f': {reason}' if reason else ''}"
        return PrimaryError(f"{url} {text}", status)

    def _load_tls(self) -> ssl.SSLContext | None:
        config = self._config
        if not any(url.startswith("https:") for url in self.urls):
            return None
        return client_tls_context(
            "standby",
            ca=config.standby_ca_file,
            certificate=config.standby_certificate_file,
            key=config.standby_key_file,
        )

    def _read_tls_mtimes(self) -> list[int]:
        config, stamp = self._config, []
        for file in filter(
            None, (config.standby_ca_file, config.standby_certificate_file, config.standby_key_file)
        ):
            with contextlib.suppress(OSError):
                stamp.append(file.stat().st_mtime_ns)
        return stamp


def _take_unread(content: aiohttp.StreamReader) -> bytes:
    """Aiohttp reports a break ahead of the bytes that came before it. They may be all that a connection brings."""
    content.set_exception(None)  # type: ignore[arg-type]  # it has no other way to clear one
    return content.read_nowait()


async def _read_json(response: aiohttp.ClientResponse) -> Json:
    """Empty unless the body is an object."""
    body = b""
    while len(body) < ANSWER_BYTES_MAX and (chunk := await response.content.readany()):
        body += chunk
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(answer := json.loads(body), dict):
            return answer
    return {}


def _describe_failure(error: Exception) -> str:
    """The predicate of a sentence about the URL."""
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        reason = getattr(error.certificate_error, "verify_message", error.certificate_error)
        return f"has a certificate that is not trusted ({reason}): see standby_ca_file"
    if isinstance(error, aiohttp.ClientSSLError):
        return f"fails at TLS ({getattr(error.os_error, 'reason', error.os_error)}): name its port for HTTPS"
    if isinstance(error, TimeoutError):
        return "does not answer"
    if isinstance(error, aiohttp.ClientConnectorError):
        number = error.errno or 0
        return (
            f"cannot be reached ({os.strerror(number) if number > 0 else error.strerror or 'no connection'})"
        )
    return "has ended the connection before its answer was whole"


def _combine_errors(errors: list[PrimaryError]) -> PrimaryError:
    """It counts as a refusal only if each URL has refused."""
    status = next((each.status for each in errors if not each.is_refusal), errors[0].status)
    return PrimaryError("; ".join(map(str, errors)), status)
