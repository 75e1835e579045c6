"""From an HTTP request to a resource and back: login, tags and the shape of answers are the same for all resources."""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final
from urllib.parse import parse_qsl, unquote
from weakref import WeakValueDictionary

from aiohttp import web

import node.management.api.resources  # noqa: F401  # they register
from node.auth.failed_logins import FailedLoginLog
from node.auth.http_login import address_of, is_from_other_site, parse_login
from node.errors import AccessRefused, AmqpError, ConnectionForced, NotAllowed, NotFound, ResourceError
from node.management.api import errors
from node.management.api.parsing.json_reader import SHORT_BYTES
from node.management.api.parsing.request_body import read_content
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.api.resource import (
    Answer,
    Created,
    EventStream,
    Failed,
    LargeRows,
    Payload,
    Resource,
    find,
)
from node.management.api.responses.csv_export import make_csv
from node.management.api.responses.json_writer import encode_json, stream_json
from node.management.api.responses.pagination import Listing, columns_of
from node.management.api.responses.server_sent_events import stream_events
from node.management.ports import UnansweredError
from node.session.ports import NOT_LOOPBACK

REALM: Final = {"WWW-Authenticate": 'Basic realm="RabbitMQ Management"'}
UNTIMED: Final = web.AppKey[Callable[[web.Request], None]]("untimed")
"""Lifts the time limit of a connection: a large export or import takes minutes."""


class Api:
    """Answers everything under `/api`. Args: refused_logins: is told of each refused login."""

    def __init__(self, managed: ManagedNode, refused_logins: FailedLoginLog) -> None:
        self._node = managed
        self._refused_logins = refused_logins
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by user

    async def answer(self, request: web.Request) -> web.StreamResponse:
        """Answer a request."""
        try:
            return _ready(await self._answer(request))
        except errors.ApiError as refusal:
            return _ready(_refused(refusal))

    async def _answer(self, request: web.Request) -> web.StreamResponse:
        found = find(_parts(request.rel_url.raw_path, request.query))
        if found is None:
            raise errors.not_found()
        resource, names = found
        method = "GET" if request.method == "HEAD" else request.method
        if method not in resource.allowed:
            return web.Response(status=405, headers={"Allow": ", ".join(resource.allowed)})
        if method == "OPTIONS":
            return web.Response(headers={"Allow": ", ".join(resource.allowed)})
        if method != "GET" and is_from_other_site(request):
            raise errors.not_allowed("a page of another site may not change anything here")
        login = parse_login(request.headers.get("Authorization", ""))
        if login is None:
            return web.Response(status=401, headers=REALM)
        # Somebody may have changed on another node what this request is about, and be here a moment later.
        await self._node.changes.await_metadata()
        address = address_of(request)
        identity = await self._node.status.identify(*login, address)
        if isinstance(identity, str):
            self._refused_logins.note(login[0], f"{address} (HTTP)", identity)
            if identity == NOT_LOOPBACK:
                raise errors.not_allowed("User can only log in via localhost")
            raise errors.ApiError(401, "not_authorized", "Login failed")
        caller = self._node.changes.caller(identity)
        call = ApiRequest(
            self._node, method, caller, login[1], address, names, request.query, request.headers
        )
        call.require_tag(Tag.MANAGEMENT)
        call.require_tag(resource.sees if method == "GET" else resource.changes)
        # Nobody else's body is read.
        if resource.is_bulk:
            request.app.get(UNTIMED, lambda _request: None)(request)
        return await self._in_turn(request, resource, call)

    async def _in_turn(
        self, request: web.Request, resource: Resource, call: ApiRequest
    ) -> web.StreamResponse:
        """Carry out a request. What takes much memory goes one after the other for each user."""
        takes_much = resource.is_long or _has_long_body(request)
        turn = self._turns.setdefault(call.caller.name, asyncio.Lock()) if takes_much else nullcontext()
        async with turn:
            call = replace(call, content=await read_content(request, resource, call))
            answer = await _carry_out(resource, call.method, call)
            if isinstance(answer, EventStream):
                return await stream_events(request, partial(self._answers, request, call, answer.questions))
            response = await _shape(answer, request.query)
            if resource.is_long:
                # A slow reader keeps one such answer in memory, and not one for each of his requests.
                with suppress(ConnectionError):
                    await _ready(response).prepare(request)
                    await response.write_eof()
        return response

    async def _answers(
        self, request: web.Request, call: ApiRequest, questions: Sequence[str]
    ) -> list[web.Response] | None:
        """Answer the questions of a stream. The caller may have lost his login or his rights since it began."""
        login = parse_login(request.headers.get("Authorization", ""))
        assert login is not None, "the stream began with it"
        identity = await self._node.status.identify(*login, address_of(request))
        if isinstance(identity, str):
            return None
        call = replace(call, caller=self._node.changes.caller(identity))
        return [await _ask(call, question) for question in questions]


async def _ask(call: ApiRequest, question: str) -> web.Response:
    """Answer a question of `/api/news`, as if the caller had asked it alone."""
    path, _, words = question.partition("?")
    query = dict(parse_qsl(words, keep_blank_values=True))
    found = find(_parts(f"/api/{path}", query))
    try:
        if found is None:
            raise errors.not_found()
        resource, names = found
        if "GET" not in resource.allowed or resource.is_long or query.get("format") == "csv":
            raise errors.bad_request("this cannot be asked again and again")
        call = replace(call, path=names, query=query)
        call.require_tag(resource.sees)
        answer = await _carry_out(resource, "GET", call)
        if isinstance(answer, EventStream):
            raise errors.bad_request("this is a stream itself")
        return await _shape(answer, query)
    except errors.ApiError as refusal:
        return _refused(refusal)


def _has_long_body(request: web.Request) -> bool:
    size_bytes = request.content_length
    return request.can_read_body and (size_bytes is None or size_bytes > SHORT_BYTES)


def _ready(response: web.StreamResponse) -> web.StreamResponse:
    """Add what all answers have. The connection ends with each (see node/management/http/server.py)."""
    if not response.prepared:
        response.force_close()
        response.headers["Cache-Control"] = "no-cache"
        response.headers["X-Content-Type-Options"] = "nosniff"
        if isinstance(response, web.Response) and response.body:
            response.enable_compression()
    return response


def _parts(raw_path: str, query: Mapping[str, str]) -> list[str]:
    """The parts of a path below `/api`: each is decoded, and may hold a slash. A slash at the end is ignored.

    Browsers and some libraries leave out the parts `.` and `..`, also if they are encoded. Whoever encodes all parts
    twice, and says so, can name such things.
    """
    parts = raw_path.split("/")[2:]
    for _ in range(2 if query.get("encoded") == "twice" else 1):
        parts = [unquote(part, errors="surrogateescape") for part in parts]
    return parts[:-1] if len(parts) > 1 and not parts[-1] else parts


async def _carry_out(resource: Resource, method: str, call: ApiRequest) -> Answer:
    try:
        answer: Answer = await getattr(resource, method.lower())(call)
    except (AccessRefused, NotAllowed):
        raise errors.not_allowed("Access refused.") from None
    except NotFound as error:
        raise errors.ApiError(404, "not_found", error.text) from None
    except (ResourceError, ConnectionForced) as error:
        raise errors.ApiError(503, "unanswered", error.text) from None
    except AmqpError as error:
        raise errors.bad_request(error.text) from None
    except UnansweredError as error:
        raise errors.ApiError(503, "unanswered", str(error)) from None
    return answer


async def _shape(answer: Answer, query: Mapping[str, str]) -> web.Response:
    if answer is None:
        return web.Response(status=204)
    if isinstance(answer, Created):
        headers = {"Location": answer.location} if answer.location is not None else {}
        return web.Response(status=201, headers=headers)
    if isinstance(answer, Payload):
        return web.Response(body=answer.body, headers={"Content-Disposition": "attachment"})
    if isinstance(answer, LargeRows):
        return web.Response(body=stream_json(answer.rows), content_type="application/json")
    if isinstance(answer, Failed):
        return web.json_response(answer.body, status=503)
    value: object = answer
    if isinstance(answer, Listing):
        value = await answer.answer(query)
        if query.get("format") == "csv" and isinstance(value, Iterator):
            body = await make_csv(value, query.get("columns", ""))
            return web.Response(body=body, content_type="text/csv", charset="utf-8")
    elif isinstance(answer, dict):
        value = columns_of(answer, query.get("columns", ""))
    return web.Response(body=await encode_json(value), content_type="application/json")


def _refused(refusal: errors.ApiError) -> web.Response:
    # Who gave a wrong password may try another one; who may not do a thing would only be asked again.
    headers = REALM if refusal.error == "not_authorized" else {}
    body: dict[str, Any] = {"error": refusal.error, "reason": refusal.reason}
    if refusal.fields:
        body["fields"] = refusal.fields
    return web.json_response(body, status=refusal.status, headers=headers)
