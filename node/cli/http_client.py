"""One HTTP request to a node, as `warren status`, `warren dev` and all other commands make it.

urllib3 would resolve the segments `.` and `..` of a path, and a queue may have such a name.
"""

import contextlib
import http.client
import json
import ssl
import urllib.error
import urllib.parse
import urllib.request
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from typing import IO, Any, NamedTuple

from node.fatal_errors import ConfigError
from node.system.tls_client import verifying_context


class RequestError(Exception):
    """A request failed; the text is the one line that the user sees. Exit code 1."""


class Unavailable(RequestError):
    """No node answers, or it cannot serve the request now."""


class NotFound(RequestError):
    """The API has no such entity."""


class Conflict(RequestError):
    """The cluster's state does not allow the request. `answer` is the API's error object."""

    def __init__(self, reason: str, answer: Mapping[str, Any]) -> None:
        super().__init__(reason)
        self.answer = answer


class Target(NamedTuple):
    """The HTTP port of a node, and the credentials."""

    where: str
    """`http://host:port`, without the user."""
    user: str | None
    password: str
    tls: ssl.SSLContext | None = None
    """None: the system's CAs verify the node."""

    @classmethod
    def parse(cls, url: str, option: str) -> Target:
        """Read `http://[user:password@]host:port`; a bare `host:port` is taken as HTTP.

        Raises ConfigError, which names `option` as the source of the URL.
        """
        try:
            parts = urllib.parse.urlsplit(url if "://" in url else f"http://{url}")
            if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0:
                raise ValueError(url)
            if "@" in url and "@" not in parts.netloc:  # a / or # in the password has ended the host
                raise ValueError(url)
        except ValueError:
            if "@" in url:  # any part of it may be the password
                escapes = "in a password, write / as %2F, ? as %3F and # as %23"
                raise ConfigError(f"{option}: expected http://user:password@host:port; {escapes}") from None
            raise ConfigError(f"{option}: {url!r} is not http://host:port") from None
        user = None if parts.username is None else urllib.parse.unquote(parts.username)
        where = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
        return cls(where, user, urllib.parse.unquote(parts.password or ""))


class Request(NamedTuple):
    method: str
    path: str
    body: bytes | None = None
    headers: Mapping[str, str] = {}

    @classmethod
    def with_json(cls, method: str, path: str, value: object, **headers: str) -> Request:
        """It has no body if `value` is None."""
        body = None if value is None else json.dumps(value).encode()
        return cls(method, path, body, {"Content-Type": "application/json", **headers})


class Response(NamedTuple):
    """`warnings`: what the request has dropped or switched off."""

    status: int
    body: bytes
    warnings: Sequence[str] = ()


def send_request(target: Target, request: Request, *, timeout_s: float) -> Response:
    """Send a request and read the response, whatever its status.

    Raises:
        Unavailable: no response, or none in HTTP.
        RequestError: a redirect that it does not follow.
    """
    with open_request(target, request, timeout_s=timeout_s) as response:
        return Response(response.status, response.read(), response.headers.get_all("Warren-Warning", ()))


@contextlib.contextmanager
def open_request(target: Target, request: Request, *, timeout_s: float) -> Iterator[http.client.HTTPResponse]:
    """As `send_request`, but the caller reads the body."""
    prepared = urllib.request.Request(  # noqa: S310  # `Target.parse` checks the scheme
        f"{target.where}{request.path}", request.body, dict(request.headers), method=request.method
    )
    prepared.add_header("Prefer", "handling=lenient")  # the commands show which shards are out of reach
    if target.user is not None:
        login = f"{target.user}:{target.password}".encode()
        prepared.add_unredirected_header("Authorization", f"Basic {b64encode(login).decode()}")
    # A node is reached directly: a proxy of the environment would get the requests for 127.0.0.1.
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), _SafeRedirectHandler(target), _VerifyingHttpsHandler(target.tls)
    )
    try:
        try:
            response = opener.open(prepared, timeout=timeout_s)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            if response.status == 401 and _origin(response.url) != _origin(target.where):
                raise _redirect_error(target.where, response.url)
            yield response
    except (OSError, ValueError, http.client.HTTPException) as error:
        # The text may come from another program on that port, and end with a line feed.
        reason = str(getattr(error, "reason", error)).strip()
        raise Unavailable(f"no node answers at {target.where}: {reason}") from error


class _VerifyingHttpsHandler(urllib.request.HTTPSHandler):
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__(context=tls)
        self._tls = tls

    def https_open(self, req: urllib.request.Request) -> http.client.HTTPResponse:
        return self.do_open(http.client.HTTPSConnection, req, context=self._tls or verifying_context())


class _SafeRedirectHandler(urllib.request.HTTPRedirectHandler):
    """Follows a redirect only for reading, and keeps the password from every other scheme, host and port.

    urllib would repeat a POST as a GET, whose success would pass for that of the change. A target with TLS files of its
    own is never left, because a client certificate is a login too.
    """

    def __init__(self, target: Target) -> None:
        self._only_origin = None if target.tls is None else _origin(target.where)

    def redirect_request(  # noqa: PLR0917 - urllib's signature
        self,
        req: urllib.request.Request,
        fp: IO[bytes],
        code: int,
        msg: str,
        headers: http.client.HTTPMessage,
        newurl: str,
    ) -> urllib.request.Request | None:
        is_allowed = _origin(newurl)[0] in ("http", "https") and self._only_origin in (None, _origin(newurl))
        if req.get_method() != "GET" or not is_allowed:
            fp.close()
            raise _redirect_error(req.full_url, newurl)
        request = super().redirect_request(req, fp, code, msg, headers, newurl)
        login = req.get_header("Authorization")
        if request is not None and login is not None and _origin(newurl) == _origin(req.full_url):
            request.add_unredirected_header("Authorization", login)
        return request


def _origin(url: str) -> tuple[str, str]:
    """The scheme, and the host with its port."""
    parts = urllib.parse.urlsplit(url)
    default_port = ":443" if parts.scheme == "https" else ":80"
    return parts.scheme, parts.netloc.rpartition("@")[2].lower().removesuffix(default_port)


def _redirect_error(url: str, new_url: str) -> RequestError:
    old, new = ["://".join(_origin(each)) for each in (url, new_url)]
    return RequestError(
        f"{old} redirects to {new}, and no password or change is sent along a redirect: "
        "if you trust that address, give it as the URL"
    )
