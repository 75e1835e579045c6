"""Password checks off the loop: they are slow on purpose, so the answers are remembered for this process.

Whoever reaches a port can ask for a check, with any wrong password. A check takes 19 MiB of memory and a whole core for
30 ms. So only a few are made at once, and only one for each address: whoever sends thousands waits for them, and others
do not. A client that comes back with the same wrong password costs nothing. Whoever guesses the password of a user is
slowed down (login_throttle.py).

A client can send a token in place of a password. Tokens are cheap to check, so each one is checked. The answer to a
wrong token comes late, to slow down whoever guesses.
"""

import asyncio
import hmac
import logging
import os
import secrets
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from weakref import WeakValueDictionary

from node.auth.client_address import network_of
from node.auth.login_throttle import WAIT_S_MAX, LoginThrottle
from node.auth.oauth.tokens import TokenVerifier
from node.broker.metadata.accounts.passwords import uses_scrypt, verify_password
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import UserRecord
from node.protocols.amqp091.connection.handshake import UNCHECKED, describe_login_failure
from node.session.ports import BAD_CREDENTIALS, CheckLogin
from node.session.token_scopes import Identity, is_token

logger = logging.getLogger(__name__)

RIGHT_MAX = 10_000
"""Right passwords that are remembered."""
WRONG_MAX = 1_000
"""Wrong ones. They have room of their own, so that nobody who guesses can have the right ones forgotten."""
THREADS_MAX = 4
"""Checks that are made at once, and never on more than half of the cores: the others are for messages."""


class Authenticator:
    """Checks passwords against the users of the metadata. Args: tokens: None: nobody logs in with a token."""

    def __init__(self, metadata: Callable[[], MetadataMachine], tokens: TokenVerifier | None = None) -> None:
        self._metadata = metadata
        self._tokens = tokens
        self._key = secrets.token_bytes(32)
        self._right: dict[bytes, None] = {}  # digests of logins
        self._wrong: dict[bytes, None] = {}
        self._patience = LoginThrottle()
        self._checks: dict[tuple[str, bytes], asyncio.Task[bool]] = {}  # under way, by address and digest
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by address
        self._answers: set[asyncio.Task[None]] = set()
        threads = max(1, min(THREADS_MAX, (os.cpu_count() or 1) // 2))
        self._threads = ThreadPoolExecutor(threads, "logins")

    def close(self) -> None:
        """Checks that have not begun are never made."""
        self._threads.shutdown(wait=False, cancel_futures=True)
        if self._tokens is not None:
            self._tokens.close()

    async def identify(self, user: str, password: str, address: str) -> Identity | str:
        """Who it is, or why the login is refused, in the words of the log. Args: as `check` has them."""
        if self._tokens is not None and is_token(password):
            return await self._check_token(self._tokens, user, password, network_of(address))
        return Identity(user) if await self.check(user, password, address) else BAD_CREDENTIALS

    async def check(self, user: str, password: str, address: str) -> bool:
        """Whether the password is right. Args: address: of who sends it; wrong passwords make this take longer."""
        digest = self._digest(self._metadata().accounts.user(user), user, password)
        if digest in self._right:
            return True
        address = network_of(address)
        # When a node restarts, all connections of a program come at once: they ask the same, and wait for one check.
        key = (address, digest)
        if key not in self._checks:
            task = asyncio.get_running_loop().create_task(self._check(user, password, address))
            self._checks[key] = task
            task.add_done_callback(lambda _: self._checks.pop(key))
        return await asyncio.shield(self._checks[key])

    def answer(self, request: CheckLogin, result: Callable[[int, Identity | str], None]) -> None:
        """Check a client's login and call `result` in the loop, now or later. It gets what `identify` returns."""
        if request.mechanism in UNCHECKED:
            is_known = bool(request.user) and self._metadata().accounts.user(request.user) is not None
            refusal = describe_login_failure(request.mechanism, request.user)
            _tell(request, Identity(request.user) if is_known else refusal, result)
            return
        if self._remembered(request.user, request.password):
            _tell(request, Identity(request.user), result)
            return
        task = asyncio.get_running_loop().create_task(self._answer(request, result))
        self._answers.add(task)
        task.add_done_callback(self._answers.discard)

    async def _answer(self, request: CheckLogin, result: Callable[[int, Identity | str], None]) -> None:
        _tell(request, await self.identify(request.user, request.password, request.address), result)

    async def _check_token(
        self, tokens: TokenVerifier, user: str, token: str, address: str
    ) -> Identity | str:
        """A right token never waits for the wrong ones that others send from the same address."""
        async with self._turns.setdefault(f"tokens from {address}", asyncio.Lock()):
            answer = await tokens.check(token, user)
        if isinstance(answer, str):
            wait_s = self._patience.wait_s(address, user, asyncio.get_running_loop().time())
            await asyncio.sleep(WAIT_S_MAX if wait_s is None else wait_s)
        return answer

    async def _check(self, user: str, password: str, address: str) -> bool:
        loop = asyncio.get_running_loop()
        wait_s = self._patience.wait_s(address, user, loop.time())
        if wait_s is None:
            return False
        await asyncio.sleep(wait_s)
        turn = self._turns.setdefault(address, asyncio.Lock())
        async with turn:
            is_right = self._remembered(user, password)
            if is_right is None:
                is_scrypt_used = uses_scrypt(self._metadata().accounts.users())
                is_right = await loop.run_in_executor(
                    self._threads, self._verify, user, password, is_scrypt_used
                )
        if is_right:
            self._patience.reset(address, user)
        return is_right

    def _verify(self, user: str, password: str, is_scrypt_used: bool) -> bool:
        known = self._remembered(user, password)  # programs on many machines come together, too
        if known is not None:
            return known
        record = self._metadata().accounts.user(user)
        is_right = verify_password(record, password, is_scrypt_used=is_scrypt_used)
        remembered, most = (self._right, RIGHT_MAX) if is_right else (self._wrong, WRONG_MAX)
        if len(remembered) >= most:
            remembered.clear()
        remembered[self._digest(record, user, password)] = None
        return is_right

    def _remembered(self, user: str, password: str) -> bool | None:
        """The answer, if it is known."""
        digest = self._digest(self._metadata().accounts.user(user), user, password)
        if digest in self._right:
            return True
        return False if digest in self._wrong else None

    def _digest(self, record: UserRecord | None, user: str, password: str) -> bytes:
        """Keyed, so that it tells nothing of the password; another one as soon as the user's stored hash is another."""
        stored = record.password_hash if record is not None else b""
        return hmac.digest(self._key, repr((stored, user, password)).encode(), "sha256")


def _tell(request: CheckLogin, answer: Identity | str, result: Callable[[int, Identity | str], None]) -> None:
    if isinstance(answer, Identity):
        logger.debug("user %r logs in from %s by %s", answer.user, request.address, request.mechanism)
    result(request.conn, answer)
