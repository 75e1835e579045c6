"""Verifies logins. Password hashes are slow on purpose, so they run in threads and their results are cached.

Anybody who reaches a port can cause a check, which takes 19 MiB and a core for 30 ms. So only a few run at once, and
only one for each address: a flood delays only its sender. Repeating a wrong password costs nothing. Guessing is
rate-limited (login_throttle.py).

A client can send a token in place of a password. Tokens are cheap to check, so each one is checked. The rejection of
a wrong token is delayed, to slow down guessing.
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

ACCEPTED_CACHE_MAX = 10_000
REJECTED_CACHE_MAX = 1_000
"""Wrong passwords have their own cache, so that guessing cannot evict the correct ones."""
THREADS_MAX = 4
"""Concurrent checks, and never on more than half of the cores: the others are for messages."""


class Authenticator:
    """Checks passwords against the users of the metadata. Without `tokens`, OAuth 2 is off."""

    def __init__(self, metadata: Callable[[], MetadataMachine], tokens: TokenVerifier | None = None) -> None:
        self._metadata = metadata
        self._tokens = tokens
        self._key = secrets.token_bytes(32)
        self._accepted: dict[bytes, None] = {}  # digests of logins
        self._rejected: dict[bytes, None] = {}
        self._throttle = LoginThrottle()
        self._checks: dict[tuple[str, bytes], asyncio.Task[bool]] = {}  # in flight, by address and digest
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by address
        self._answers: set[asyncio.Task[None]] = set()
        threads = max(1, min(THREADS_MAX, (os.cpu_count() or 1) // 2))
        self._threads = ThreadPoolExecutor(threads, "logins")

    def close(self) -> None:
        """Cancel the checks that have not begun."""
        self._threads.shutdown(wait=False, cancel_futures=True)
        if self._tokens is not None:
            self._tokens.close()

    async def identify(self, user: str, password: str, address: str) -> Identity | str:
        """The user's identity, or the reason for the rejection, for the log."""
        if self._tokens is not None and is_token(password):
            return await self._check_token(self._tokens, user, password, network_of(address))
        return Identity(user) if await self.check(user, password, address) else BAD_CREDENTIALS

    async def check(self, user: str, password: str, address: str) -> bool:
        """Whether the password is correct. Earlier failures from `address` delay the result."""
        digest = self._digest(self._metadata().accounts.user(user), user, password)
        if digest in self._accepted:
            return True
        address = network_of(address)
        # When a node restarts, all connections of a program come at once: they share one check.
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
            reason = describe_login_failure(request.mechanism, request.user)
            _report(request, Identity(request.user) if is_known else reason, result)
            return
        if self._cached(request.user, request.password):
            _report(request, Identity(request.user), result)
            return
        task = asyncio.get_running_loop().create_task(self._answer(request, result))
        self._answers.add(task)
        task.add_done_callback(self._answers.discard)

    async def _answer(self, request: CheckLogin, result: Callable[[int, Identity | str], None]) -> None:
        _report(request, await self.identify(request.user, request.password, request.address), result)

    async def _check_token(
        self, tokens: TokenVerifier, user: str, token: str, address: str
    ) -> Identity | str:
        """A valid token never waits for the wrong ones that others send from the same address."""
        async with self._locks.setdefault(f"tokens from {address}", asyncio.Lock()):
            answer = await tokens.check(token, user)
        if isinstance(answer, str):
            wait_s = self._throttle.wait_s(address, user, asyncio.get_running_loop().time())
            await asyncio.sleep(WAIT_S_MAX if wait_s is None else wait_s)
        return answer

    async def _check(self, user: str, password: str, address: str) -> bool:
        loop = asyncio.get_running_loop()
        wait_s = self._throttle.wait_s(address, user, loop.time())
        if wait_s is None:
            return False
        await asyncio.sleep(wait_s)
        lock = self._locks.setdefault(address, asyncio.Lock())
        async with lock:
            is_correct = self._cached(user, password)
            if is_correct is None:
                is_scrypt_used = uses_scrypt(self._metadata().accounts.users())
                is_correct = await loop.run_in_executor(
                    self._threads, self._verify, user, password, is_scrypt_used
                )
        if is_correct:
            self._throttle.reset(address, user)
        return is_correct

    def _verify(self, user: str, password: str, is_scrypt_used: bool) -> bool:
        cached = self._cached(user, password)  # programs on many machines come together, too
        if cached is not None:
            return cached
        record = self._metadata().accounts.user(user)
        is_correct = verify_password(record, password, is_scrypt_used=is_scrypt_used)
        cache, size_max = (
            (self._accepted, ACCEPTED_CACHE_MAX) if is_correct else (self._rejected, REJECTED_CACHE_MAX)
        )
        if len(cache) >= size_max:
            cache.clear()
        cache[self._digest(record, user, password)] = None
        return is_correct

    def _cached(self, user: str, password: str) -> bool | None:
        digest = self._digest(self._metadata().accounts.user(user), user, password)
        if digest in self._accepted:
            return True
        return False if digest in self._rejected else None

    def _digest(self, record: UserRecord | None, user: str, password: str) -> bytes:
        """The cache key: an HMAC that reveals nothing of the password, and changes with the user's stored hash."""
        stored = record.password_hash if record is not None else b""
        return hmac.digest(self._key, repr((stored, user, password)).encode(), "sha256")


def _report(
    request: CheckLogin, answer: Identity | str, result: Callable[[int, Identity | str], None]
) -> None:
    if isinstance(answer, Identity):
        logger.debug("user %r logs in from %s by %s", answer.user, request.address, request.mechanism)
    result(request.conn, answer)
