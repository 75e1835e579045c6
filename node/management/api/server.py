"""Dispatches HTTP requests to resources: authentication, authorization by tag, and response encoding."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final
from urllib.parse import parse_qsl, unquote
from weakref import WeakValueDictionary

from aiohttp import web
from aiohttp.http import HttpProcessingError

import node.management.api.resources  # noqa: F401  # they register
from cluster.backup.manager import BackupBusy
from cluster.backup.stream import BackupFailed
from cluster.membership.roster_changes import ChangeRefused
from node.auth.failed_logins import FailedLoginLog
from node.auth.http_login import IS_LOGGED_IN_KEY, address_of, is_cross_site, is_encrypted, parse_login
from node.broker.metadata.conditions import ConditionFailed
from node.errors import (
    AccessRefused,
    AmqpError,
    ConnectionForced,
    InternalError,
    NotAllowed,
    NotFound,
    ResourceError,
)
from node.management.api import errors
from node.management.api.parsing.json_reader import ONE_SHOT_BYTES_MAX
from node.management.api.preconditions import with_condition
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.api.request_body import Bodies, read_content
from node.management.api.resource import (
    Created,
    EventStream,
    HealthCheckFailed,
    LargeRows,
    Payload,
    Resource,
    Result,
    find,
)
from node.management.api.responses.byte_stream import ByteStream, write_stream
from node.management.api.responses.csv_export import stream_csv
from node.management.api.responses.json_writer import (
    LARGE_BODY_BYTES,
    buffer_body,
    join,
    stream_batches,
    stream_bytes,
    stream_json,
    stream_value,
)
from node.management.api.responses.pagination import Listing, is_unpaginated, select_columns
from node.management.api.responses.response_budget import SMALL_BYTES_MAX, Claim, ResponseBudget
from node.management.api.responses.server_sent_events import stream_events
from node.management.awaiting import LOOK_TEXTS
from node.management.definitions.section import InvalidDefinitions
from node.management.interfaces import QueueMovedError, RetiredError, UnansweredError
from node.management.view.health import HAS_LEFT_TEXT
from node.session.access.remote_grant import UNANSWERED_SUFFIX
from node.session.access.token_scopes import TryLater

CHALLENGE_HEADERS: Final = {"WWW-Authenticate": 'Basic realm="RabbitMQ Management"'}
LIFT_TIME_LIMIT_KEY: Final = web.AppKey[Callable[[web.Request], None]]("untimed")
"""Lets a client send and read at any pace: an administrator's definitions or backup may cross a slow link."""
COMMON_PARAMETERS: Final = ("encoded", "columns")
"""The query parameters that every request takes."""
LOOKING_PARTS: Final = frozenset({"dry-run", "route", "tap"})
"""A resource with one of these in its path changes nothing, whatever its method."""
NEEDS_TLS_TEXT: Final = (
    "a standby reads all messages and password hashes, so from another machine this request needs TLS: "
    "use the port of the setting https, or a proxy that sends X-Forwarded-Proto: https"
)

STATUS_BY_EXCEPTION: Final[dict[type[Exception], tuple[int, str]]] = {
    InternalError: (500, "internal_error"),
    NotFound: (404, "not_found"),
    BackupBusy: (409, "conflict"),
    RetiredError: (409, "retired"),
    ConditionFailed: (412, "precondition_failed"),
    **dict.fromkeys((UnansweredError, ResourceError, ConnectionForced, BackupFailed), (503, "unanswered")),
    **dict.fromkeys((AmqpError, ChangeRefused, InvalidDefinitions), (400, "bad_request")),
}
"""The status and the `error` for what the node's parts raise. The first class that fits counts."""
_HANDLED_ERRORS: Final[tuple[type[Exception], ...]] = (errors.ApiError, *STATUS_BY_EXCEPTION)
_CONNECTION_ERRORS: Final = (web.HTTPException, HttpProcessingError, web.RequestPayloadError, ConnectionError)
"""The client has gone, or has broken the rules of HTTP. The server deals with these."""


class Api:
    """Handles everything under `/api`."""

    def __init__(self, managed: ManagedNode, failed_logins: FailedLoginLog) -> None:
        self._node = managed
        self._failed_logins = failed_logins
        self._user_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by user
        self._bodies = Bodies(lambda: managed.view.options.budget_bytes_max)
        self._responses = ResponseBudget(managed.view)

    async def answer(self, http: web.Request) -> web.StreamResponse:
        try:
            return _add_common_headers(await self._authorize_and_dispatch(http))
        except _HANDLED_ERRORS as error:
            return _refuse(http, error)
        except _CONNECTION_ERRORS:
            raise
        except Exception as error:  # noqa: BLE001 - the root of a request
            return _refuse(http, self._node.actions.report_fault(error))
        finally:
            self._bodies.remove(http.content)

    async def _authorize_and_dispatch(self, http: web.Request) -> web.StreamResponse:
        route = find(_path_segments(http.rel_url.raw_path, http.query))
        if route is None:
            raise errors.not_found()
        resource, names = route
        method = "GET" if http.method == "HEAD" else http.method
        if method not in resource.allowed:
            return web.Response(status=405, headers={"Allow": ", ".join(resource.allowed)})
        if method == "OPTIONS":
            return web.Response(headers={"Allow": ", ".join(resource.allowed)})
        if method != "GET" and is_cross_site(http):
            raise errors.not_allowed("a page of another site may not change anything here")
        login = parse_login(http.headers.get("Authorization", ""))
        if login is None:
            return web.Response(status=401, headers=CHALLENGE_HEADERS)
        # Read-your-writes: the caller may just have made a change through another node, even to its own login.
        changes = self._node.changes
        await (changes.await_metadata() if resource.is_health_check else changes.read_barrier())
        address = address_of(http)
        identity = await self._node.status.identify(*login, address)
        if isinstance(identity, str):
            self._failed_logins.note(login[0], f"{address} (HTTP)", identity)
            raise (
                errors.auth_unavailable() if isinstance(identity, TryLater) else errors.login_failed(identity)
            )
        http[IS_LOGGED_IN_KEY] = True
        is_refused_if_retired = method != "GET" and not resource.serves_retired
        caller = changes.caller(identity)._replace(
            address=address, is_refused_if_retired=is_refused_if_retired
        )
        request = ApiRequest(self._node, method, caller, login[1], address, names, http.query, http.headers)
        _require_tags(http, request, resource.read_tag if method == "GET" else resource.write_tag)
        changes.check_not_retired(caller)
        if method != "GET":
            _check_query(http, resource)
        if method == "DELETE":
            _check_last_name(http)
        # The body is read only after authorization.
        if resource.is_bulk:
            http.app.get(LIFT_TIME_LIMIT_KEY, lambda _request: None)(http)
        return await self._dispatch(http, resource, request)

    async def _dispatch(
        self, http: web.Request, resource: Resource, request: ApiRequest
    ) -> web.StreamResponse:
        """Run the handler. Each user's large requests and responses are serialized, to bound their memory."""
        is_large = resource.is_long or _has_long_body(http)
        lock = self._user_locks.setdefault(request.caller.name, asyncio.Lock()) if is_large else nullcontext()
        async with lock:
            request = replace(request, content=await read_content(http, resource, request, self._bodies))
            with self._responses.claim(request.caller.name, is_repeatable=request.method == "GET") as claim:
                return await self._respond(http, resource, request, claim)

    async def _respond(
        self, http: web.Request, resource: Resource, request: ApiRequest, claim: Claim
    ) -> web.StreamResponse:
        if request.method != "DELETE":  # which frees memory
            await claim.reserve(resource.message_bytes)
        result = await self._call_handler(resource, request)
        if isinstance(result, EventStream):
            poll = partial(self._poll, http, request, result.paths)
            with self._node.actions.drain_watch.streaming():
                return await stream_events(http, poll, self._health)
        if isinstance(result, ByteStream):
            http.app.get(LIFT_TIME_LIMIT_KEY, lambda _request: None)(http)
            return await write_stream(http, result)
        async with claim.making(result):
            if isinstance(result, Listing) and is_unpaginated(http.query):
                response = await _list_response(result, http.query, claim)
            else:
                response = await _to_response(result, http.query, partial(_buffer, claim))
        del result  # a slow reader pins only what is counted
        is_streamed = not isinstance(response.body, bytes | None)
        if http.method == "HEAD" and is_streamed:
            response.body = None  # aiohttp would send the end of a compressed stream
        response.headers.extend(request.response_headers)
        if resource.is_long or is_streamed or claim.size_bytes > SMALL_BYTES_MAX:
            # Write while the response has its claim and its user's lock, because a slow reader pins it.
            # And `answer` must see a failure in a body that is made as it is sent.
            with suppress(ConnectionError):
                await _add_common_headers(response).prepare(http)
                await response.write_eof()
        return response

    async def _call_handler(self, resource: Resource, request: ApiRequest) -> Result:
        _require_membership(request)
        try:
            await request.load_vhost_access()
            with suppress(QueueMovedError):
                return await self._call_once(resource, request)
            return await self._call_once(resource, request)
        except UnansweredError as error:
            if _is_look(resource, request) and str(error) in LOOK_TEXTS:
                raise UnansweredError(LOOK_TEXTS[str(error)]) from None
            raise

    async def _call_once(self, resource: Resource, request: ApiRequest) -> Result:
        handler: Callable[[ApiRequest], Awaitable[Result]] = getattr(resource, request.method.lower())
        if request.is_conditional:
            return await handler(await with_condition(request, resource.subject(request)))
        # The ETag comes first. If it were newer than the body, it would let its reader overwrite an unseen change.
        subject = resource.subject(request) if request.method == "GET" else None
        etag = subject and subject.etag(request.metadata, request.view.cluster_ms())
        result = await handler(request)
        if request.method == "GET":
            _require_membership(request)  # it may have left while it waited for its peers
        if etag:
            request.response_headers.append(("ETag", etag))
        return result

    def _health(self) -> object:
        """What a stream must send at once: the peers in reach, the leader of each group, and this node's alarms."""
        view = self._node.view
        leaders = [group.leader for group in view.cluster.groups.values()]
        alarms = [each.name for each in self._node.status.alarms()]
        return set(view.health.contacts()), leaders, alarms, view.health.has_left

    async def _poll(
        self, http: web.Request, request: ApiRequest, paths: Sequence[str]
    ) -> list[web.Response] | None:
        """One round of `/api/watch`. Authenticates again: the user may have lost access since the stream began."""
        login = parse_login(http.headers.get("Authorization", ""))
        assert login is not None, "the stream began with it"
        identity = await self._node.status.identify(*login, address_of(http))
        if isinstance(identity, str):
            return None
        request = replace(request, caller=self._node.changes.caller(identity))
        with self._responses.claim(request.caller.name, is_repeatable=True) as claim:
            return [await self._get_watched(request, target, claim) for target in paths]

    async def _get_watched(self, request: ApiRequest, target: str, claim: Claim) -> web.Response:
        """The response for one watched path, as if the caller had requested it directly."""
        path, _, query_string = target.partition("?")
        query = dict(parse_qsl(query_string, keep_blank_values=True))
        route = find(_path_segments(f"/api/{path}", query))
        try:
            if route is None:
                raise errors.not_found()
            resource, names = route
            if "GET" not in resource.allowed or resource.is_long or query.get("format") == "csv":
                raise errors.bad_request("this resource cannot be watched")
            request = replace(request, path=names, query=query, response_headers=[])
            request.require_tag(resource.read_tag)
            result = await self._call_handler(resource, request)
            if isinstance(result, EventStream):
                raise errors.bad_request("this is a stream itself")
            async with claim.making(result):
                response = await _to_response(result, query, partial(_join, claim))
        except _HANDLED_ERRORS as error:
            return _error_response(error)
        response.headers.extend(request.response_headers)
        return response


def _require_membership(request: ApiRequest) -> None:
    """Raises 503. Only `warren drain` gets an answer, because it asks until it sees that the node is gone."""
    if request.view.health.has_left and "draining" not in request.query:
        raise errors.ApiError(503, "left", HAS_LEFT_TEXT)


def _refuse(http: web.Request, error: Exception) -> web.StreamResponse:
    if http.writer.output_size:  # the client must see that the answer is cut off
        raise ConnectionAbortedError from None
    return _add_common_headers(_error_response(error))


def _require_tags(http: web.Request, request: ApiRequest, tag: Tag) -> None:
    """Raises 401. An administrator may look at the standbys in the clear, as at everything else."""
    if tag is not Tag.STANDBY:
        request.require_tag(Tag.MANAGEMENT)
    request.require_tag(tag)
    is_exempt = request.method == "GET" and request.has_tag(Tag.ADMINISTRATOR)
    if tag is Tag.STANDBY and not (is_exempt or is_encrypted(http)):
        raise errors.not_allowed(NEEDS_TLS_TEXT)


def _check_query(http: web.Request, resource: Resource) -> None:
    """Raises 400 for a parameter that a change would ignore. It may be a condition, such as `if-empty`."""
    model = resource.inputs(http.method).query
    known = [] if model is None else model.field_names()
    for name, value in http.query.items():
        if name not in known and name not in COMMON_PARAMETERS:
            others = f", only {', '.join(known)}" if known else ""
            raise errors.bad_request(f"this request has no parameter {name!r}{others}")
        if len(http.query.getall(name)) > 1:
            raise errors.bad_request(f"the parameter {name} is given twice")
        if not value:
            raise errors.bad_request(f"the parameter {name} is empty")


def _check_last_name(http: web.Request) -> None:
    """Raises 400 if a trailing slash may stand before an empty name. Without that name, the path would delete more."""
    path = http.rel_url.raw_path
    if path.endswith("/") and (narrower := find([*_path_segments(path, http.query), ""])):
        raise errors.bad_request(f"the {narrower[0].parts[-1].strip('{}')} at the end of the path is empty")


def _has_long_body(http: web.Request) -> bool:
    size_bytes = http.content_length
    return http.can_read_body and (size_bytes is None or size_bytes > ONE_SHOT_BYTES_MAX)


def _add_common_headers(response: web.StreamResponse) -> web.StreamResponse:
    """Add the common headers. Every response closes its connection (see node/management/http/server.py)."""
    if not response.prepared:
        response.force_close()
        # An ETag does not cover the counts of a body, so no cache may go by it. A proxy must not weaken it.
        response.headers["Cache-Control"] = (
            "no-store, no-transform" if "ETag" in response.headers else "no-cache"
        )
        response.headers["X-Content-Type-Options"] = "nosniff"
        if isinstance(response, web.Response) and response.body:
            response.enable_compression()
    return response


def _path_segments(raw_path: str, query: Mapping[str, str]) -> list[str]:
    """The decoded path segments below `/api`; one may contain a slash. A trailing slash is ignored.

    Browsers and some libraries drop the segments `.` and `..`, even encoded. `encoded=twice` lets them send such
    names.
    """
    parts = raw_path.split("/")[2:]
    for _ in range(2 if query.get("encoded") == "twice" else 1):
        parts = [unquote(part, errors="surrogateescape") for part in parts]
    return parts[:-1] if len(parts) > 1 and not parts[-1] else parts


def _is_look(resource: Resource, request: ApiRequest) -> bool:
    """Whether a request changes nothing."""
    body = request.content if isinstance(request.content, dict) else {}
    is_dry_run = request.query.get("dry_run") == "true" or body.get("dry_run") is True
    return request.method == "GET" or is_dry_run or not LOOKING_PARTS.isdisjoint(resource.parts)


async def _list_response(listing: Listing[Any], query: Mapping[str, str], claim: Claim) -> web.Response:
    if query.get("format") == "csv":
        pieces, kind = stream_csv(listing.batches(query), query.get("columns", "")), "text/csv; charset=utf-8"
    else:
        pieces, kind = stream_batches(listing.batches(query)), "application/json"
    return await _buffer(claim, pieces, kind)


async def _buffer(claim: Claim, pieces: AsyncIterator[bytes], kind: str = "application/json") -> web.Response:
    body, size_bytes = await buffer_body(pieces, claim.add)
    return web.Response(body=body, headers={"Content-Type": kind, "Content-Length": str(size_bytes)})


async def _join(claim: Claim, pieces: AsyncIterator[bytes]) -> web.Response:
    """Like `_buffer`, for an event, which needs its body in one piece."""
    parts = []
    async for piece in pieces:
        claim.add(len(piece))
        parts.append(piece)
    return web.Response(body=await join(parts), content_type="application/json")


async def _to_response(
    result: Result,
    query: Mapping[str, str],
    collect: Callable[[AsyncIterator[bytes]], Awaitable[web.Response]],
) -> web.Response:
    if result is None:
        return web.Response(status=204)
    if isinstance(result, Created):
        headers = {"Location": result.location} if result.location is not None else {}
        return web.Response(status=201, headers=headers)
    if isinstance(result, Payload):
        body = stream_bytes(result.body) if len(result.body) > LARGE_BODY_BYTES else result.body
        headers = {"Content-Disposition": "attachment", "Content-Length": str(len(result.body))}
        return web.Response(body=body, headers=headers)
    if isinstance(result, LargeRows):
        return web.Response(body=stream_json(result.rows), content_type="application/json")
    if isinstance(result, HealthCheckFailed):
        return web.json_response(result.body, status=503)
    value: object = result
    if isinstance(result, Listing):
        value = await result.answer(query)
    elif isinstance(result, dict):
        value = select_columns(result, query.get("columns", ""))
    return await collect(stream_value(value))


def _api_error(error: Exception) -> errors.ApiError:
    if isinstance(error, AmqpError) and error.explanation is not None:
        field, cause, reason = error.explanation
        refuse = errors.not_allowed if isinstance(error, AccessRefused) else errors.bad_request
        return refuse(reason, {field: cause})
    if isinstance(error, AccessRefused | NotAllowed):
        is_undecided = error.text.endswith(UNANSWERED_SUFFIX)  # of an internal client
        return errors.auth_unavailable() if is_undecided else errors.not_allowed("Access refused.")
    status, name = next(answer for kind, answer in STATUS_BY_EXCEPTION.items() if isinstance(error, kind))
    return errors.ApiError(status, name, error.text if isinstance(error, AmqpError) else str(error))


def _error_response(raised: Exception) -> web.Response:
    error = raised if isinstance(raised, errors.ApiError) else _api_error(raised)
    # Challenge only a failed login: a browser would prompt an unauthorized user in vain.
    headers = CHALLENGE_HEADERS if error.error == "not_authorized" else {}
    body: dict[str, Any] = {"error": error.error, "reason": error.reason}
    if error.fields:
        body["fields"] = error.fields
    return web.json_response(body, status=error.status, headers=headers)
