"""Makes join calls (join.py) to addresses at which nodes may be. A DNS name stands for all its IP addresses."""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import NamedTuple

from cluster.roster import Profile
from cluster.transport.channels import open_channel, target_of
from cluster.transport.dialer import CONNECTION_ERRORS
from cluster.transport.handshake import RefusedError
from cluster.transport.hello import JOIN, LocalIdentity
from cluster.transport.join import JoinReply, call_join
from cluster.transport.probe import CONNECT_TIMEOUT_MS
from cluster.transport.resolver import Resolver
from cluster.transport.server import Endpoint

LOOKUP_TIMEOUT_S = 1.0
"""A slower look-up goes on, and a later inquiry uses its result."""
ADMISSION_TIMEOUT_S = 10.0
SEED_ADDRESSES_MAX = 128
"""Of one name: twice as many as a cluster can have nodes."""
NO_ANSWER_TEXT = "does not answer"
NO_ADDRESS_TEXT = "has no address in DNS"


class Seed(NamedTuple):
    """One IP address of a configured host. It is empty if the name has none."""

    host: str
    port: int
    ip: str

    def __str__(self) -> str:
        target = target_of(self.host, self.port)
        return target if self.ip in ("", self.host) else f"{target} ({self.ip})"


Answers = dict[Seed, JoinReply | str]
"""The reply of each seed, or why there is none, as the predicate of a sentence."""


class Seeds:
    def __init__(self, identity: LocalIdentity) -> None:
        self._identity = identity
        self._resolvers: dict[str, Resolver] = {}
        self._lookup_done = asyncio.Event()

    async def inquire(self, endpoints: Iterable[Endpoint], question: bytes = b"") -> Answers:
        """Ask all addresses concurrently what they know."""
        endpoints = list(dict.fromkeys(endpoints))
        await self._resolve([host for host, _ in endpoints])
        seeds = [
            Seed(host, port, ip) for host, port in endpoints for ip in self._resolvers[host].addresses or [""]
        ]
        answers = await asyncio.gather(
            *[self.ask(seed, question, CONNECT_TIMEOUT_MS / 1000) for seed in seeds]
        )
        return dict(zip(seeds, answers, strict=True))

    async def ask(self, seed: Seed, question: bytes, timeout_s: float) -> JoinReply | str:
        """Inquire at one seed. See `LocalIdentity.answer` for the question, which may be empty."""
        return await self._call(seed, timeout_s, question=question)

    async def request_admission(self, seed: Seed, profile: Profile, cluster: str) -> JoinReply | str:
        """It is idempotent by the store in the profile."""
        return await self._call(seed, ADMISSION_TIMEOUT_S, profile, cluster)

    async def _resolve(self, hosts: list[str]) -> None:
        self._resolvers = {
            host: self._resolvers.get(host) or Resolver(host, self._lookup_done.set, SEED_ADDRESSES_MAX)
            for host in hosts
        }
        for resolver in self._resolvers.values():
            resolver.refresh()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LOOKUP_TIMEOUT_S):
                while any(resolver.is_busy for resolver in self._resolvers.values()):
                    self._lookup_done.clear()
                    await self._lookup_done.wait()

    async def _call(
        self,
        seed: Seed,
        timeout_s: float,
        profile: Profile | None = None,
        cluster: str = "",
        question: bytes = b"",
    ) -> JoinReply | str:
        if not seed.ip:
            resolver = self._resolvers[seed.host]
            failure = resolver.error or "no name server has answered yet"
            return NO_ADDRESS_TEXT if resolver.is_absent else f"cannot be looked up in DNS ({failure})"
        channel = open_channel(self._identity, seed.ip, seed.port, JOIN, name=seed.host)
        try:
            async with channel, asyncio.timeout(timeout_s):
                return await call_join(self._identity, channel, profile, cluster, question)
        except RefusedError as error:
            return str(error)
        except CONNECTION_ERRORS:
            return NO_ANSWER_TEXT
