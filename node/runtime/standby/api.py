"""`/api` on a standby: who the caller is, the state of the copy, its scrub, and the promotion."""

import contextlib
import json
import logging

from aiohttp import web

from node.auth.failed_logins import FailedLoginLog
from node.auth.http_login import IS_LOGGED_IN_KEY, address_of, is_cross_site, parse_login
from node.management.api import errors
from node.management.api.request import Tag
from node.management.api.server import CHALLENGE_HEADERS
from node.management.interfaces import Caller
from node.runtime.standby.holder import CopyHolder
from node.runtime.standby.primary_client import Json
from node.runtime.standby.status import StandbyStatus, holder_silent_text, scrub_of
from node.session.access.token_scopes import TryLater

logger = logging.getLogger(__name__)

BODY_BYTES_MAX = 4096
_STATUS_READER_TAGS = Tag.STANDBY.holders | Tag.MONITORING.holders
"""The other site asks with its tag standby."""


class StandbyApi:
    def __init__(self, status: StandbyStatus) -> None:
        self._status = status
        self._failed_logins = FailedLoginLog()

    async def answer(self, http: web.Request) -> web.Response:
        try:
            response = await self._dispatch(http)
        except errors.ApiError as error:
            headers = CHALLENGE_HEADERS if error.error == "not_authorized" else {}
            body = {"error": error.error, "reason": error.reason}
            response = web.json_response(body, status=error.status, headers=headers)
        response.headers["Cache-Control"] = "no-cache"
        return response

    async def _dispatch(self, http: web.Request) -> web.Response:
        if (holder := self._status.holder) is None:
            raise errors.ApiError(503, "unanswered", "this node is starting, or joins its cluster")
        match "GET" if http.method == "HEAD" else http.method, http.path.rstrip("/"):
            case "GET", "/api/whoami":
                caller = await self._log_in(
                    http, _STATUS_READER_TAGS | Tag.MANAGEMENT.holders, Tag.MANAGEMENT
                )
                return web.json_response({"name": caller.name, "tags": caller.tags})
            case "GET", "/api/standby":
                await self._log_in(http, _STATUS_READER_TAGS, Tag.MONITORING)
                await holder.ask({"about": "state"})
                return web.json_response(self._status.site(holder))
            case "POST", "/api/standby/promotion":
                return await self._promote(http, holder)
            case "GET", "/api/cluster/disks/scrub":
                await self._log_in(http, Tag.MONITORING.holders, Tag.MONITORING)
                return await _show_scrub(holder)
            case "POST", "/api/cluster/disks/scrub":
                return await self._scrub(http, holder)
        reason = (
            "this node is of a standby, which serves nobody until it is promoted: see `warren standby status`"
        )
        raise errors.ApiError(503, "standby", reason)

    async def _scrub(self, http: web.Request, holder: CopyHolder) -> web.Response:
        """A standby has no audit log, so its own log says who has asked."""
        if is_cross_site(http):
            raise errors.not_allowed("a page of another site may not change anything here")
        names = (await _read_body(http, '{"names": []}')).get("names", [])
        caller = await self._log_in(http, Tag.ADMINISTRATOR.holders, Tag.ADMINISTRATOR)
        if names not in ([], [holder.state.node]):
            raise errors.bad_request(f"only {holder.state.node} has the copy: name that node, or none")
        logger.info("user %r asks for a scrub of the copy", caller.name)
        if await holder.ask({"about": "scrub"}) is None:
            raise errors.ApiError(503, "unanswered", holder_silent_text(holder))
        return await _show_scrub(holder)

    async def _promote(self, http: web.Request, holder: CopyHolder) -> web.Response:
        if is_cross_site(http):
            raise errors.not_allowed("a page of another site may not change anything here")
        # The login comes second: while a slow body arrives, a first copy may end the accounts of the settings.
        force = (await _read_body(http, '{"force": false}')).get("force", False)
        caller = await self._log_in(http, Tag.ADMINISTRATOR.holders, Tag.ADMINISTRATOR)
        if not isinstance(force, bool):
            raise errors.bad_request("force must be true or false")
        answer = await holder.ask({"about": "promotion", "user": caller.name, "force": force})
        if answer is None:
            raise errors.ApiError(503, "unanswered", holder_silent_text(holder))
        if "error" in answer:
            return web.json_response(
                answer | {"age_ms": self._status.age_ms(answer["instant_ms"])}, status=409
            )
        return web.json_response(answer)

    async def _log_in(self, http: web.Request, tags: frozenset[str], lacking: Tag) -> Caller:
        """The caller needs one of `tags`; `lacking` has the words for one who has none."""
        login, address = parse_login(http.headers.get("Authorization", "")), address_of(http)
        if login is None:
            raise errors.ApiError(401, "not_authorized", "a user and a password are needed")
        caller = await self._status.log_in(*login, address)
        if isinstance(caller, TryLater):
            raise errors.ApiError(503, "unanswered", caller)
        if isinstance(caller, str):
            self._failed_logins.note(login[0], f"{address} (HTTP)", caller)
            raise errors.login_failed(caller)
        http[IS_LOGGED_IN_KEY] = True
        if tags.isdisjoint(caller.tags):
            raise errors.not_allowed(lacking.error_text)
        return caller


async def _show_scrub(holder: CopyHolder) -> web.Response:
    if await holder.ask({"about": "state"}) is None:
        raise errors.ApiError(503, "unanswered", holder_silent_text(holder))
    if (scrub := scrub_of(holder)) is None:
        raise errors.ApiError(409, "no_copy", "this standby has no whole copy to scrub: wait for one")
    return web.json_response([scrub.row(holder.state.node)])


async def _read_body(http: web.Request, example: str) -> Json:
    raw = b""
    while len(raw) <= BODY_BYTES_MAX and (chunk := await http.content.read(BODY_BYTES_MAX)):
        raw += chunk
    with contextlib.suppress(ValueError, RecursionError):
        if len(raw) <= BODY_BYTES_MAX and isinstance(body := json.loads(raw or b"{}"), dict):
            return body
    raise errors.bad_request(f"the body must be an object such as {example}")
