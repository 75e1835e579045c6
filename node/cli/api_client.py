"""The client of a node's HTTP API for all commands: builds paths, parses JSON, and turns each error into one line."""

import contextlib
import json
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from http.client import HTTPResponse
from pathlib import Path
from typing import Any, NoReturn
from urllib.parse import quote, urlencode

from node.cli.contexts import URL_VARIABLE as URL_VARIABLE  # noqa: PLC0414 - part of this module
from node.cli.contexts import Context
from node.cli.http_client import (
    Conflict,
    NotFound,
    Request,
    RequestError,
    Response,
    Target,
    Unavailable,
    open_request,
    send_request,
)
from node.cli.output import print_note, print_warnings
from node.cli.same_cluster import SameCluster
from node.cli.waiting import send_and_wait
from node.config.textfile import TextError, read_secret_file
from node.fatal_errors import ConfigError
from node.system.local_secret import USER, local_node, read_secret

DEFAULT_URL = "http://127.0.0.1:15672"
TIMEOUT_S = 60.0
POLL_S = 0.25
UNAVAILABLE_S_MAX = 60
"""For so long in a row the polls of a command may fail."""

_ENTITY_NAMES = {
    "queues": "queue {1!r} in the virtual host {0!r}",
    "exchanges": "exchange {1!r} in the virtual host {0!r}",
    "users": "user {0!r}",
    "vhosts": "virtual host {0!r}",
    "permissions": "permission of the user {1!r} in the virtual host {0!r}",
    "topic-permissions": "topic permission of the user {1!r} in the virtual host {0!r}",
    "policies": "policy {1!r} in the virtual host {0!r}",
    "operator-policies": "operator policy {1!r} in the virtual host {0!r}",
    "connections": "connection {0!r}",
    "mqtt/sessions": "MQTT session {1!r} in the virtual host {0!r}",
    "mqtt/subscriptions": "virtual host {0!r}",
    "mqtt/retained": "retained message of the topic {1!r} in the virtual host {0!r}",
    "links": "link {2!r} in the virtual host {0!r}",
    "standby/standbys": "standby {0!r}",
    "user-limits": "user {0!r}",
    "vhost-limits": "virtual host {0!r}",
}
"""What a path names, by its collection; the numbers count the segments behind it."""

_MESSAGE_BY_ERROR_CODE = {
    "vhost_not_found": "there is no such virtual host: see warren vhosts",
    "vhost_or_user_not_found": "there is no such user, or no such virtual host: see warren users and warren vhosts",
}
"""The API's error codes, in words for people."""

_LACKING: Mapping[tuple[str, ...], str] = {("dump",): "cannot dump", ("loads",): "cannot load"}
"""By the path below a queue: what is wrong with a node that does not know it."""

_EXCEPTION_BY_STATUS = {404: NotFound, 502: Unavailable, 503: Unavailable, 504: Unavailable}


def _default_user() -> str:
    return os.environ.get("WARREN_DEFAULT_USER", os.environ.get("RABBITMQ_DEFAULT_USER") or "guest")


def _default_login() -> tuple[str, str]:
    """Name and password of the default user, if the settings of the node are variables here, as in its container."""
    user = _default_user()
    for variable in ("WARREN_DEFAULT_PASSWORD", "RABBITMQ_DEFAULT_PASS"):
        if file := os.environ.get(f"{variable}_FILE"):
            try:
                return user, read_secret_file(Path(file))
            except TextError as error:
                if variable.startswith("WARREN_"):
                    raise ConfigError(f"{variable}_FILE: {error}") from None
                # It may be meant for another program.
                print_note(f"{variable}_FILE is not used: {error}")
                return os.environ.get("WARREN_DEFAULT_USER", "guest"), "guest"
        if variable in os.environ and (os.environ[variable] or variable.startswith("WARREN_")):
            return user, os.environ[variable]
    return user, "guest"


def target_with_secret(user: str) -> Target | None:
    """The node of this container; see `LocalLogin`. None: there is none, or its secret is closed to this process."""
    node = local_node()
    if node is None or (secret := read_secret(node.data, node.owner)) is None:
        return None
    return Target(node.where, user, secret)


def locate(url: str | Context | None) -> Target | None:
    """The node that `options.url` stands for (see `choose_cluster`), or else that of WARREN_URL. None: this machine."""
    if isinstance(url, Context):
        return url.target()
    given = url or os.environ.get(URL_VARIABLE)
    return Target.parse(given, "--url" if url else URL_VARIABLE) if given else None


def fill_path(template: str, values: Mapping[str, object]) -> list[str]:
    """The segments of a path such as `queues/{vhost}/{name}`. A value with a slash stays one segment."""
    return [each.format_map(values) for each in template.split("/")]


def encode_path(path: Sequence[str], query: Mapping[str, str] | None, *, safe: str = "") -> str:
    """Bytes of the command line that are not UTF-8 go as they are. `safe` stays unquoted in the query."""
    where = "/api/" + "/".join(quote(segment, safe="", errors="surrogateescape") for segment in path)
    return f"{where}?{urlencode(query, doseq=True, safe=safe, errors='surrogateescape')}" if query else where


def without_unset(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Without those of the options that the user has left out."""
    return {name: value for name, value in fields.items() if value is not None}


class ApiClient:
    """Each method takes the segments of a path below `/api`, not yet URL-encoded."""

    def __init__(
        self,
        url: str | Context | None,
        *,
        timeout_s: float = TIMEOUT_S,
        is_patient: bool = True,
        login_options: str = f"--url or {URL_VARIABLE}",
    ) -> None:
        """`url`: see `locate`.

        With `is_patient`, a request outlasts `timeout_s` while the node lives; see waiting.py.
        """
        given = locate(url)
        # Outside a container, any account could write the file that names the node.
        is_own_node = not given and bool(os.environ.get("WARREN_IN_IMAGE"))
        own = target_with_secret(_default_user()) if is_own_node else None
        self._own_target = own
        target = given or own or Target.parse(DEFAULT_URL, URL_VARIABLE)
        self.context = url if isinstance(url, Context) else None
        self.same_cluster = SameCluster.of(url)
        if target.user is None:
            # Another machine must not learn the password of this one.
            user, password = ("guest", "guest") if given else _default_login()
            target = target._replace(user=user, password=password)
        self.target = target
        self.timeout_s = timeout_s
        self.is_patient = is_patient
        self._login_options_hint = login_options  # for the error after a wrong password

    @property
    def has_context_login(self) -> bool:
        """Such a password goes to the URL of its context only."""
        return self.context is not None and bool(self.context.user)

    @property
    def has_local_secret(self) -> bool:
        return self.target == self._own_target

    def target_for_other_nodes(self) -> Target:
        """With a login that the whole cluster knows, as the secret of a container's node is not."""
        if not self.has_local_secret:
            return self.target
        user, password = _default_login()
        return self.target._replace(user=user, password=password)

    def get(self, *path: str, **query: str) -> Any:
        return self._parse(self._request("GET", path, query=query), "GET", path)

    def get_bytes(self, *path: str, **query: str) -> bytes:
        return self._request("GET", path, query=query).body

    def poll(self, *path: str, report: Callable[[str], None], **query: str) -> Iterator[Any]:
        """GET again and again; see `repeat`."""
        return self.repeat(lambda: self.get(*path, **query), report=report)

    @staticmethod
    def repeat(
        ask: Callable[[], Any], *, report: Callable[[str], None], ends_s: float = float("inf")
    ) -> Iterator[Any]:
        """Until `ends_s`, it outlasts a restart of the node, or waits until a load balancer has chosen another."""
        answered_s, is_reported = time.monotonic(), False
        while True:
            try:
                yield ask()
                answered_s, is_reported = time.monotonic(), False
            except Unavailable as error:
                if time.monotonic() >= min(answered_s + UNAVAILABLE_S_MAX, ends_s):
                    raise
                if not is_reported:
                    report(f"{error}; trying again for {UNAVAILABLE_S_MAX} s")
                is_reported = True
            time.sleep(POLL_S)

    def put(self, *path: str, body: object) -> bool:
        """Returns whether the entity was created."""
        return self._print_warnings(self._request("PUT", path, body=body)).status == 201

    def change(
        self, method: str, *path: str, body: object = None, reason: str | None = None, **query: str
    ) -> Any:
        """Prints the warnings, and returns what `post` does. `reason` goes to a client whose connection is closed."""
        headers = {"X-Reason": reason} if reason else {}
        response = self._print_warnings(self._request(method, path, body=body, query=query, headers=headers))
        return self._parse(response, method, path) if response.body else None

    def change_with_effects(self, method: str, *path: str, body: object = None) -> Any:
        """Returns what `preview` does. RabbitMQ tells no effects, and then the result is empty."""
        response = self._request(method, path, body=body, query={"effects": "true"})
        if response.status == 200 and response.body:
            return self._parse(response, method, path)
        self._print_warnings(response)
        return {}

    def preview(self, method: str, *path: str, body: object = None) -> Any:
        """The effects of a request, which is not made. It has its own path, so that no other broker makes it."""
        path = ("dry-run", *path)
        return self._parse(self._request(method, path, body=body), method, path)

    def replace(self, *path: str, body: object) -> Any:
        """PUT, for a resource that responds with JSON."""
        return self._parse(self._request("PUT", path, body=body), "PUT", path)

    def post(self, *path: str, body: object, **query: str) -> Any:
        """Returns the parsed response, or None if it has no body."""
        response = self._request("POST", path, body=body, query=query)
        return self._parse(response, "POST", path) if response.body else None

    def post_bytes(self, *path: str, data: bytes, **query: str) -> Any:
        return self._parse(self._request("POST", path, body=data, query=query), "POST", path)

    @contextlib.contextmanager
    def stream(self, *path: str, body: object) -> Iterator[HTTPResponse]:
        """POST, for a response that is too long for memory."""
        request = Request.with_json("POST", encode_path(path, None), body)
        with open_request(self.target, request, timeout_s=self.timeout_s) as opened:
            if opened.status >= 300:
                self._raise_error(Response(opened.status, opened.read()), "POST", path)
            yield opened

    def delete(self, *path: str, **query: str) -> Any:
        return self.change("DELETE", *path, **query)

    def _request(
        self,
        method: str,
        path: tuple[str, ...],
        *,
        body: object = None,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        send = send_and_wait if self.is_patient else send_request
        if isinstance(body, bytes):
            request = Request(
                method, encode_path(path, query), body, {"Content-Type": "application/octet-stream"}
            )
        else:
            request = Request.with_json(method, encode_path(path, query), body, **(headers or {}))
        self._follow_secret()
        target = self.target
        if self.has_local_secret and query and "force" in query:
            target = target._replace(user=USER)  # only the node's operator may force a protected user
        response = send(target, request, timeout_s=self.timeout_s)
        if response.status >= 300:
            self._raise_error(response, method, path)
        return response

    def _follow_secret(self) -> None:
        """A node that restarts while a command waits, as after a promotion, has a new secret."""
        if self.has_local_secret and (own := target_with_secret(_default_user())):
            self.target = self._own_target = own

    def _print_warnings(self, response: Response) -> Response:
        print_warnings(map(self.same_cluster.sentence, response.warnings))
        return response

    def _parse(self, response: Response, method: str, path: tuple[str, ...]) -> Any:
        try:
            return json.loads(response.body)
        except ValueError:
            where = f"{self.target.where} gave no JSON for {method} /api/{path[0]}"
            raise RequestError(f"{where}: does Warren answer there?") from None

    def _raise_error(self, response: Response, method: str, path: tuple[str, ...]) -> NoReturn:
        """Raise a `RequestError` with the cause and, where it is known, the remedy."""
        target, reason = self.target, _error_reason(response.body)
        if _is_failed_login(response):
            remedy = f"give your credentials with {self._login_options_hint}, http://user:password@host:port"
            if self.context is not None:
                remedy = "`warren context add` with --user stores another login"
            raise RequestError(f"{target.where} refuses the password of {target.user!r}: {remedy}")
        if response.status == 401 and b'"fields"' not in response.body:  # else no user may do it
            raise RequestError(f"the user {target.user!r} may not do this: {reason}")
        if response.status in (404, 405, 501) and reason is None:
            doubt = f"; check that it is served under {target.prefix}" if target.prefix else ""
            raise RequestError(
                f"the node at {target.where} cannot do this: it has no {method} /api/{path[0]}{doubt}"
            )
        if response.status == 409 and reason:
            raise Conflict(reason, json.loads(response.body))
        lacking = "has no --dry-run for this" if path[0] == "dry-run" else _LACKING.get(path[3:])
        if path[0] == "dry-run":
            path = path[1:]
        if lacking and path[0] == "queues" and response.status == 404 and reason == "Not Found":
            self.get(*path[:3], columns="name")  # it raises if the queue is what is missing
            raise RequestError(
                f"the node at {target.where} {lacking}, so nothing was done: ask a node of Warren 1.3"
            )
        if "/".join(path[:2]) in _ENTITY_NAMES:
            path = ("/".join(path[:2]), *path[2:])
        entity = _ENTITY_NAMES.get(path[0])
        if response.status == 404 and reason == "Not Found" and entity:
            if len(path) > entity.count("{"):
                raise NotFound(f"there is no {entity.format(*path[1:])}")
            if len(path) == 2:  # a list of what is in a virtual host
                raise NotFound(f"there is no virtual host {path[1]!r}")
        raise _EXCEPTION_BY_STATUS.get(response.status, RequestError)(
            _MESSAGE_BY_ERROR_CODE.get(reason or "", reason)
            or f"{target.where}: {response.status} for {method} /api/{'/'.join(path)}"
        )


def _is_failed_login(response: Response) -> bool:
    return response.status == 401 and _error_reason(response.body) in (None, "Login failed", "Not_Authorized")


def _error_reason(body: bytes) -> str | None:
    """The reason in an error response; None if the response is not from the API."""
    try:
        error = json.loads(body)
    except ValueError:
        return None
    if not isinstance(error, dict):
        return None
    reason, fields = error.get("reason"), error.get("fields")
    if isinstance(fields, dict) and isinstance(reason, str) and "\n" in reason:
        return "; ".join(f"{name}: {wrong}" for name, wrong in fields.items())
    return reason if reason is None or isinstance(reason, str) else json.dumps(reason)
