"""The order in which logins over HTTP are checked, so that strangers keep nobody else out.

A login that was accepted before is checked at once. Any other needs a place (admission.py).
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from node.auth.admission import Admission, BusyError, KnownCredentials, Places
from node.auth.client_address import Route, route_of
from node.auth.remote.backend import Login
from node.session.access.token_scopes import Identity, TryLater

PASSWORD_PLACES: Final = Places(running=32, running_per_address=6, running_per_route=2, waiting=256)
"""Guesses at one user's password are checked one a second. An address has fewer places than that throttle lets wait,
so the right password is never refused because of them."""
TOKEN_PLACES: Final = Places(running=64, running_per_address=16, running_per_route=12, waiting=256)
"""They leave half of an address's concurrent checks to the tokens that are known."""
SHARING_MAX: Final = 2_000
"""Requests that wait for a check which another has begun. They stay in memory after their client has left."""


class HttpChecks:
    def __init__(self, check: Callable[[Login], Awaitable[Identity | str]]) -> None:
        self._check = check
        self._known = KnownCredentials()
        self._for_passwords = Admission(PASSWORD_PLACES)
        self._for_tokens = Admission(TOKEN_PLACES)
        self._pending: dict[tuple[Route, Login], asyncio.Task[Identity | str | None]] = {}
        self._sharing_count = 0

    def close(self) -> None:
        for task in self._pending.values():
            task.cancel()

    async def identify(self, login: Login, *, is_token: bool) -> Identity | str | None:
        """None: too many others wait. The concurrent requests of one program share a check and its place."""
        if self._known.user_of(login.user, login.password or "") is not None:
            return await self._check_and_note(login)
        key = (route_of(login.address), login)
        if key not in self._pending:
            admission = self._for_tokens if is_token else self._for_passwords
            task = self._pending[key] = asyncio.create_task(self._check_in_turn(login, admission))
            task.add_done_callback(lambda _: self._pending.pop(key))
            return await asyncio.shield(task)
        if self._sharing_count >= SHARING_MAX:
            return None
        self._sharing_count += 1
        try:
            return await asyncio.shield(self._pending[key])
        finally:
            self._sharing_count -= 1

    async def _check_in_turn(self, login: Login, admission: Admission) -> Identity | str | None:
        try:
            async with admission.place(route_of(login.address)):
                return await self._check_and_note(login)
        except BusyError:
            return None

    async def _check_and_note(self, login: Login) -> Identity | str:
        answer = await self._check(login)
        if isinstance(answer, Identity):
            self._known.add(login.user, login.password or "", user=answer.user)
        elif not isinstance(answer, TryLater):
            self._known.discard(login.user, login.password or "")
        return answer
