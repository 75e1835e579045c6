"""Answers logins: by password (password_checks.py), by token, or by a name that TLS has verified.

A client can send a token in place of a password. Tokens are cheap to check, so each one is checked. The rejection of
a wrong token is delayed, but not over HTTP, where it would hold a connection that others need. With `auth_backends`,
all goes through their chain (backend_chain.py).

A login that cannot be checked now gets a `TryLater`, never the answer to a wrong password: some clients give up after
that.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from node.auth.backend_chain import BackendChain, LocalBackends
from node.auth.client_address import network_of
from node.auth.fair_queue import FairQueue, weight_of
from node.auth.http_checks import HttpChecks
from node.auth.login_throttle import WAIT_S_MAX, LoginThrottle
from node.auth.password_checks import PasswordChecks
from node.auth.remote.backend import Login
from node.broker.metadata.machine import MetadataMachine
from node.session.access.token_scopes import Identity, TryLater, is_token
from node.session.interfaces import BAD_CREDENTIALS, CheckLogin

if TYPE_CHECKING:
    from node.auth.oauth.tokens import TokenVerifier

logger = logging.getLogger(__name__)

PASSWORDLESS_MECHANISMS: Final = ("EXTERNAL", "ANONYMOUS")
"""The mechanisms of SASL without a password. The user only has to exist."""
TOO_BUSY_ANSWER: Final = TryLater("its login was not checked, because too many others wait or have failed")
ANSWERS_PER_TURN_MAX: Final = 100
"""Thousands may wait for one hash. Their sessions start over many turns of the loop, between other work."""
TOKEN_CHECKS_MAX: Final = 256
ADDRESS_TOKEN_CHECKS_MAX: Final = 32
"""Tokens that are checked at once. One at a time, each would take several turns of a busy loop."""

Answer = Identity | str
_Reply = Callable[[Answer], None]


class Authenticator:
    """Without `tokens`, OAuth 2 is off."""

    def __init__(
        self,
        metadata: Callable[[], MetadataMachine],
        tokens: TokenVerifier | None = None,
        chain: BackendChain | None = None,
    ) -> None:
        self._chain = chain
        self._chain_tasks: set[asyncio.Task[Answer]] = set()
        self._metadata = metadata
        self._password_checks = PasswordChecks(metadata)
        self._token_verifier = tokens
        self._token_queue: FairQueue[Answer] = FairQueue(
            running_max=TOKEN_CHECKS_MAX, running_per_address_max=ADDRESS_TOKEN_CHECKS_MAX
        )
        self._token_throttle = LoginThrottle()
        self._http_checks = HttpChecks(self._identify)
        self._due_replies: deque[tuple[_Reply, Answer]] = deque()

    def close(self) -> None:
        """Cancel the checks that have not begun."""
        for walk in self._chain_tasks:
            walk.cancel()
        self._http_checks.close()
        self._password_checks.close()
        self._token_queue.close()
        if self._token_verifier is not None:
            self._token_verifier.close()

    def is_stored_administrator(self, name: str) -> bool:
        user = self._metadata().accounts.user(name)
        return user is not None and "administrator" in user.tags

    async def identify(
        self, user: str, password: str, address: str, *, must_be_token: bool = False
    ) -> Answer:
        """For HTTP: the user's identity, or the reason for the rejection, for the log."""
        login = Login(user, password, address, must_be_token=must_be_token)
        has_token = self._token_verifier is not None and is_token(password)
        return await self._http_checks.identify(login, is_token=has_token) or TOO_BUSY_ANSWER

    async def _identify(self, login: Login) -> Answer:
        result: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()

        def reply(answer: Answer) -> None:
            if not result.cancelled():
                result.set_result(answer)

        self._check(login, lambda: not result.cancelled(), reply, delays_wrong_token=False)
        return await result

    def answer(
        self,
        request: CheckLogin,
        result: Callable[[int, Answer], None],
        is_connected: Callable[[int], bool] = lambda _conn: True,
    ) -> None:
        """Check a client's login and call `result` in the loop, now or later. It gets what `identify` returns.

        A check is skipped if its client is no longer connected when its turn comes.
        """
        conn, mechanism, user, password, address, vhost, client_id = request
        reply = partial(_log_and_reply, result, conn, mechanism, address)
        if mechanism in PASSWORDLESS_MECHANISMS and not user:
            reply("it wants to log in with a certificate and has shown none")
        else:
            login = Login(
                user, None if mechanism in PASSWORDLESS_MECHANISMS else password, address, vhost, client_id
            )
            self._check(login, partial(is_connected, conn), reply, delays_wrong_token=True)

    def _check(
        self, login: Login, is_wanted: Callable[[], bool], reply: _Reply, *, delays_wrong_token: bool
    ) -> None:
        """Every login comes here: of each protocol, and of the HTTP API."""
        user, password, address = login.user, login.password, login.address
        if self._chain is not None:
            local = LocalBackends(partial(self._check_local_backend, is_wanted), self._tags_of)
            walk = asyncio.create_task(self._chain.identify(login, local))
            self._chain_tasks.add(walk)
            walk.add_done_callback(self._chain_tasks.discard)
            walk.add_done_callback(lambda done: self._reply_soon(reply, _result_of(done) or TOO_BUSY_ANSWER))
            return
        if password is None:
            reply(self._check_user_exists(user))
            return
        if self._token_verifier is not None and is_token(password):
            checked = self._check_token(self._token_verifier, password, login, is_wanted)
            if delays_wrong_token:
                checked.add_done_callback(partial(self._on_token_checked, user, network_of(address), reply))
            else:
                checked.add_done_callback(lambda done: reply(_result_of(done) or TOO_BUSY_ANSWER))
            return
        verdict = self._password_checks.check(user, password, address, is_wanted)
        if isinstance(verdict, asyncio.Future):
            verdict.add_done_callback(
                lambda done: self._reply_soon(reply, _answer_of(user, _result_of(done)))
            )
        else:
            reply(_answer_of(user, verdict))

    async def _check_local_backend(
        self, is_wanted: Callable[[], bool], backend: str, login: Login
    ) -> Answer | None:
        """No refusal is delayed here: the next backend may accept the login."""
        user, password = login.user, login.password
        if password is None:
            return self._check_user_exists(user) if backend == "internal" else None
        if self._token_verifier is not None and is_token(password):
            if backend != "oauth2":
                return None
            return (
                await self._check_token(self._token_verifier, password, login, is_wanted) or TOO_BUSY_ANSWER
            )
        if backend != "internal" or self._password_checks.is_known_to_fail(user, password):
            return None
        verdict = self._password_checks.check(user, password, login.address, is_wanted)
        return _answer_of(
            user, await asyncio.shield(verdict) if isinstance(verdict, asyncio.Future) else verdict
        )

    def _check_user_exists(self, user: str) -> Answer:
        return "there is no such user" if self._tags_of(user) is None else Identity(user)

    def _tags_of(self, user: str) -> tuple[str, ...] | None:
        record = self._metadata().accounts.user(user)
        return None if record is None else record.tags

    def _check_token(
        self, tokens: TokenVerifier, token: str, login: Login, is_wanted: Callable[[], bool]
    ) -> asyncio.Future[Answer | None]:
        work, weight = partial(tokens.check, token, login.user), weight_of(login.user, token)
        return self._token_queue.submit(network_of(login.address), work, is_wanted, weight)

    def _on_token_checked(
        self, user: str, address: str, reply: _Reply, checked: asyncio.Future[Answer | None]
    ) -> None:
        """A valid token never waits for the wrong ones that others send from the same address."""
        answer, loop = _result_of(checked), asyncio.get_running_loop()
        if isinstance(answer, str):
            wait_s = self._token_throttle.wait_s(address, user, loop.time())
            loop.call_later(WAIT_S_MAX if wait_s is None else wait_s, self._reply_soon, reply, answer)
        else:
            self._reply_soon(reply, answer or TOO_BUSY_ANSWER)

    def _reply_soon(self, reply: _Reply, answer: Answer) -> None:
        if not self._due_replies:
            asyncio.get_running_loop().call_soon(self._send_replies)
        self._due_replies.append((reply, answer))

    def _send_replies(self) -> None:
        loop = asyncio.get_running_loop()
        for _ in range(min(len(self._due_replies), ANSWERS_PER_TURN_MAX)):
            reply, answer = self._due_replies.popleft()
            loop.call_soon(reply, answer)  # each by itself, so that one that raises loses no other
        if self._due_replies:
            loop.call_soon(self._send_replies)


def _result_of(check: asyncio.Future[Any]) -> Any:
    """None if the check was cancelled or has failed. Its client must get an answer all the same."""
    if check.cancelled():
        return None
    if (error := check.exception()) is not None:
        logger.error("a login could not be checked", exc_info=error)
        return None
    return check.result()


def _answer_of(user: str, is_right: bool | None) -> Answer:
    if is_right is None:
        return TOO_BUSY_ANSWER
    return Identity(user) if is_right else BAD_CREDENTIALS


def _log_and_reply(
    result: Callable[[int, Answer], None], conn: int, mechanism: str, address: str, answer: Answer
) -> None:
    if isinstance(answer, Identity):
        logger.debug("user %r logs in from %s by %s", answer.user, address, mechanism)
    result(conn, answer)
