"""Asks an HTTP service, with the requests of RabbitMQ's HTTP backend. It answers `allow`, with tags, or `deny`."""

import logging
from typing import Final
from urllib.parse import urlencode

import aiohttp
from yarl import URL

from cluster.rate_limited_log import RateLimitedLog
from node.auth.remote.backend import Account, Login, Unavailable, client_tls_context, question_fields
from node.config.settings import Config
from node.session.access.remote_grant import AccessQuestion

logger = logging.getLogger(__name__)

BODY_BYTES_MAX: Final = 4096
KEEPALIVE_S: Final = 4.0
"""Less than the five seconds after which many servers close an idle connection."""
_BUSY_STATUSES: Final = (408, 429)
_FORM_HEADERS: Final = {"Content-Type": "application/x-www-form-urlencoded"}


class HttpService:
    """A `Backend`. It follows no redirect, and uses no proxy and no cookies."""

    name = "the HTTP service for logins"
    requests_max = 64
    open_kinds: frozenset[str] = frozenset()

    def __init__(self, config: Config) -> None:
        self._urls = {
            "user": config.auth_http_user_url,
            "vhost": config.auth_http_vhost_url,
            "resource": config.auth_http_resource_url,
            "topic": config.auth_http_topic_url,
        }
        self.has_topics = bool(config.auth_http_topic_url)
        self._is_post = config.auth_http_method == "post"
        self._tls = client_tls_context(
            "auth_http",
            ca=config.auth_http_ca_file,
            certificate=config.auth_http_certificate_file,
            key=config.auth_http_key_file,
        )
        self._session: aiohttp.ClientSession | None = None
        self._log = RateLimitedLog(logger, "answers of the HTTP service", 60.0)

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()

    async def log_in(self, login: Login) -> Account | None:
        fields = {"username": login.user}
        if login.client_id:
            fields |= {"vhost": login.vhost, "client_id": login.client_id}
        if login.password is not None:
            fields["password"] = login.password
        tags = await self._ask("user", fields)
        return None if tags is None else Account(login.user, tuple(tags))

    async def decide(
        self, account: Account, question: AccessQuestion, *, address: str, client_id: str
    ) -> bool:
        own = ({"ip": address} if question.kind == "vhost" else {}) | {"tags": " ".join(account.tags)}
        fields = question_fields(question, own, user=account.user, client_id=client_id)
        return await self._ask(question.kind if question.kind in self._urls else "resource", fields) == []

    async def _ask(self, path: str, fields: dict[str, str]) -> list[str] | None:
        """The words after `allow`; None: refused. What is neither a yes nor a failure of the server is a no."""
        if not self._urls[path]:
            self._log.warn(f"auth_http_{path}_url is not set, so every {path} is refused", path)
            return None
        status, body = await self._request(self._urls[path], urlencode(fields, errors="surrogateescape"))
        if status >= 500 or status in _BUSY_STATUSES:
            raise Unavailable(f"auth_http_{path}_url has answered with status {status}")
        first, *rest = body.decode(errors="replace").lower().split() or [""]
        if status in (200, 201) and first in ("allow", "deny") and len(body) <= BODY_BYTES_MAX:
            return rest if first == "allow" else None
        text = (
            f"auth_http_{path}_url has answered with status {status}, and not 200 with allow or deny: refused"
        )
        self._log.warn(text, text)
        return None

    async def _request(self, url: str, form: str) -> tuple[int, bytes]:
        """The library's errors are never quoted: they have the URL, and so perhaps a password."""
        try:
            try:
                return await self._send(url, form)
            except (aiohttp.ServerDisconnectedError, aiohttp.ClientOSError) as error:
                if isinstance(error, aiohttp.ClientConnectorError):
                    raise
                return await self._send(url, form)  # it may have closed an idle connection just then
        except aiohttp.ClientConnectorCertificateError as error:
            raise Unavailable(f"check auth_http_ca_file: {error.certificate_error}", is_down=True) from None
        except aiohttp.ClientConnectorError as error:
            raise Unavailable(f"{error.host}:{error.port}: {error.os_error}", is_down=True) from None
        except (aiohttp.ClientError, OSError) as error:
            raise Unavailable(f"the request has failed: {type(error).__name__}") from None

    async def _send(self, url: str, form: str) -> tuple[int, bytes]:
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(ssl=self._tls, limit=0, keepalive_timeout=KEEPALIVE_S),
                cookie_jar=aiohttp.DummyCookieJar(),
            )
        if self._is_post:
            request = self._session.post(
                url, data=form.encode(), headers=_FORM_HEADERS, allow_redirects=False
            )
        else:
            address = URL(url).with_fragment(None)
            with_form = URL(f"{address}{'&' if address.query_string else '?'}{form}", encoded=True)
            request = self._session.get(with_form, allow_redirects=False)
        async with request as response:
            body = b""
            while len(body) <= BODY_BYTES_MAX and (part := await response.content.read(BODY_BYTES_MAX)):
                body += part
            return response.status, body
