"""One HTTP request to a node, as `warren status`, `warren dev` and all other commands make it.

urllib3 would resolve the segments `.` and `..` of a path, and a queue may have such a name.
"""

import contextlib
import http.client
import json
import ssl
import urllib.parse
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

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
    """`http://host:port`, and the prefix under which a proxy serves the node. It has no user and no final slash."""
    user: str | None
    password: str
    tls: ssl.SSLContext | None = None
    """None: the system's CAs verify the node."""

    @classmethod
    def parse(cls, url: str, option: str) -> Target:
        """Read `http://[user:password@]host:port[/prefix]`; a bare `host:port` is taken as HTTP.

        The address of a view of the page will do, and so will that of the API.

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
        where = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{_prefix_in(parts.path)}"
        return cls(where, user, urllib.parse.unquote(parts.password or ""))

    @property
    def prefix(self) -> str:
        return urllib.parse.urlsplit(self.where).path

    @property
    def url(self) -> str:
        """What `parse` reads as `where`, also if the prefix itself ends with /api."""
        return f"{self.where}/api" if self.prefix.endswith("/api") else self.where


def _prefix_in(path: str) -> str:
    prefix = path.removesuffix("/index.html").rstrip("/").removesuffix("/api").rstrip("/")
    return urllib.parse.quote(prefix, safe="/%:!$&'()*+,;=", errors="surrogateescape")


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
        RequestError: a redirect.
    """
    with open_request(target, request, timeout_s=timeout_s) as response:
        return Response(response.status, response.read(), response.headers.get_all("Warren-Warning", ()))


@contextlib.contextmanager
def open_request(target: Target, request: Request, *, timeout_s: float) -> Iterator[http.client.HTTPResponse]:
    """As `send_request`, but the caller reads the body."""
    # Lenient, because the commands show which shards are out of reach.
    headers = {"User-Agent": "warren", "Connection": "close", "Prefer": "handling=lenient", **request.headers}
    if target.user is not None:
        login = f"{target.user}:{target.password}".encode()
        headers["Authorization"] = f"Basic {b64encode(login).decode()}"
    try:
        with contextlib.closing(_connection_to(target, timeout_s)) as connection:
            connection.request(request.method, target.prefix + request.path, request.body, headers)
            with connection.getresponse() as response:
                if 300 <= response.status < 400 and (location := response.headers.get("Location")):
                    raise _redirect_error(target, request, location)
                yield response
    except (OSError, ValueError, http.client.HTTPException) as error:
        # The text may come from another program on that port, and end with a line feed.
        raise Unavailable(f"no node answers at {target.where}: {str(error).strip()}") from error


def _connection_to(target: Target, timeout_s: float) -> http.client.HTTPConnection:
    """It is direct: a proxy of the environment would get the requests for 127.0.0.1."""
    parts = urllib.parse.urlsplit(target.where)
    address = urllib.parse.unquote(parts.netloc)
    if parts.scheme == "http":
        return http.client.HTTPConnection(address, timeout=timeout_s)
    return http.client.HTTPSConnection(address, timeout=timeout_s, context=target.tls or verifying_context())


def _redirect_error(target: Target, request: Request, location: str) -> RequestError:
    """The line leaves out a login and a query, which may hold a token, and what the command has added to its URL."""
    new = urllib.parse.urlsplit(urllib.parse.urljoin(f"{target.where}{request.path}", location))
    path = new.path.removesuffix(request.path.partition("?")[0])
    shown = f"{new.scheme}://{new.netloc.rpartition('@')[2]}{path}"
    return RequestError(
        f"{target.where} redirects to {shown!r}, and no redirect is followed: "
        "if you trust that address, give it as the URL"
    )
