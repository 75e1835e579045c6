"""Checks passwords. Their hashes are slow on purpose, so they run in threads and their results are cached.

Anybody who reaches a port can cause a check, which takes 19 MiB and a core for 30 ms. So only a few run at once, and
only one for each address (fair_queue.py). All who wait with the same user and password share one check, and repeating a
wrong password costs nothing. Guessing is rate-limited (login_throttle.py).

A right password whose stored hash is a fast one needs neither a thread nor a place in the queue. A wrong one costs a
slow hash all the same, so that the time of a refusal does not reveal who exists.
"""

import asyncio
import hashlib
import os
import secrets
from collections import OrderedDict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from node.auth.client_address import network_of
from node.auth.fair_queue import FairQueue, weight_of
from node.auth.login_throttle import LoginThrottle
from node.broker.metadata.accounts.passwords import matches_fast_hash, verify_password
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import UserRecord

ACCEPTED_CACHE_MAX: Final = 250_000
"""A fleet's passwords must fit, or its devices would be hashed again whenever they return."""
SWEPT_PER_INSERT: Final = 2
"""Each new entry of that cache checks so many old ones, so deleted users leave faster than new ones come."""
REJECTED_CACHE_MAX: Final = 1_000
"""Wrong passwords have their own cache, so that guessing cannot evict the correct ones."""
SHARED_WAITERS_MAX: Final = 200_000
"""Logins that wait for a check which another has begun. Clients that give up and return count each time."""
THREADS_MAX: Final = 4
"""Concurrent checks, and never on more than half of the cores: the others are for messages."""


class _Check(NamedTuple):
    task: asyncio.Task[bool | None]
    waiters: list[Callable[[], bool]]  # for each, whether it still wants the result


class PasswordChecks:
    """Checks passwords against the users of the metadata."""

    def __init__(self, metadata: Callable[[], MetadataMachine]) -> None:
        self._metadata = metadata
        self._digest_key = secrets.token_bytes(32)
        self._accepted: OrderedDict[str, bytes] = OrderedDict()  # by user, the digest of its login
        self._rejected_cache: OrderedDict[bytes, None] = OrderedDict()  # digests, oldest first
        self._guess_throttle = LoginThrottle()  # by address and user
        self._repeat_throttle = LoginThrottle()  # by address and digest
        self._checks: dict[bytes, _Check] = {}  # in flight, by digest
        self._shared_waiter_count = 0
        threads = max(1, min(THREADS_MAX, (os.cpu_count() or 1) // 2))
        self._threads = ThreadPoolExecutor(threads, "logins")
        self._queue: FairQueue[bool] = FairQueue(running_max=threads, running_per_address_max=1)

    def close(self) -> None:
        self._queue.close()
        self._threads.shutdown(wait=False, cancel_futures=True)

    def check(
        self, user: str, password: str, address: str, is_wanted: Callable[[], bool]
    ) -> bool | asyncio.Future[bool | None] | None:
        """Whether the password is right, now or later. None: it was not checked. Others may share the future."""
        record = self._metadata().accounts.user(user)
        digest = self._digest(record, user, password)
        if self._accepted.get(user) == digest:
            return True
        if digest in self._checks:
            return self._join(self._checks[digest], is_wanted)
        address, now_s = network_of(address), asyncio.get_running_loop().time()
        if digest in self._rejected_cache:
            # It is no guess. So devices with an old password take no turns from those with the new one.
            wait_s = self._repeat_throttle.wait_s(address, digest.hex(), now_s)
            return asyncio.create_task(asyncio.sleep(wait_s, False)) if wait_s else False
        wait_s = self._guess_throttle.wait_s(address, user, now_s)
        if wait_s == 0 and matches_fast_hash(record, password):
            self._guess_throttle.reset(address, user)
            self._cache_accepted(user, digest)
            return True
        if wait_s is None or not self._queue.has_room(address):
            return None
        waiters = [is_wanted]
        task = asyncio.create_task(self._check_later(user, password, address, wait_s, waiters))
        self._checks[digest] = _Check(task, waiters)
        task.add_done_callback(lambda _: self._end_check(digest))
        return task

    def is_known_to_fail(self, user: str, password: str) -> bool:
        """Whether the user has no stored password, or this one is known to be wrong."""
        record = self._metadata().accounts.user(user)
        return (
            record is None
            or not record.password_hash
            or self._digest(record, user, password) in self._rejected_cache
        )

    def _join(self, check: _Check, is_wanted: Callable[[], bool]) -> asyncio.Future[bool | None] | None:
        if self._shared_waiter_count >= SHARED_WAITERS_MAX:
            return None
        self._shared_waiter_count += 1
        check.waiters.append(is_wanted)
        return check.task

    def _end_check(self, digest: bytes) -> None:
        self._shared_waiter_count -= len(self._checks.pop(digest).waiters) - 1

    async def _check_later(
        self, user: str, password: str, address: str, wait_s: float, waiters: list[Callable[[], bool]]
    ) -> bool | None:
        if wait_s:
            await asyncio.sleep(wait_s)
        is_right = await self._queue.submit(
            address,
            partial(self._verify, user, password),
            lambda: any(is_wanted() for is_wanted in reversed(waiters)),
            weight_of(user, password),
        )
        if is_right:
            self._guess_throttle.reset(address, user)
        return is_right

    async def _verify(self, user: str, password: str) -> bool:
        accounts = self._metadata().accounts
        record = accounts.user(user)
        verify = partial(verify_password, record, password, others_in_use=accounts.other_slow_algorithms)
        is_right = await asyncio.get_running_loop().run_in_executor(self._threads, verify)
        digest = self._digest(record, user, password)
        if is_right:
            self._cache_accepted(user, digest)
        else:
            self._rejected_cache[digest] = None
            if len(self._rejected_cache) > REJECTED_CACHE_MAX:
                self._rejected_cache.popitem(last=False)
        return is_right

    def _cache_accepted(self, user: str, digest: bytes) -> None:
        accepted, accounts = self._accepted, self._metadata().accounts
        for other in list(islice(accepted, SWEPT_PER_INSERT)):
            if accounts.user(other) is None or len(accepted) >= ACCEPTED_CACHE_MAX:
                del accepted[other]
            else:
                accepted.move_to_end(other)
        accepted[user] = digest

    def _digest(self, record: UserRecord | None, user: str, password: str) -> bytes:
        """The cache key: a keyed hash that reveals nothing of the password, and changes with the user's stored hash."""
        stored = record.password_hash if record is not None else b""
        return hashlib.blake2s(repr((stored, user, password)).encode(), key=self._digest_key).digest()
