"""Simulated nodes with their real listeners, logins and settings. Only sockets, threads and clocks are stand-ins."""

import asyncio
import hashlib
from base64 import b64encode
from collections.abc import Callable
from functools import cache, partial
from itertools import count
from typing import Any

import pytest

from cluster.types import METADATA_GROUP
from node.auth.authenticator import Authenticator
from node.auth.backend_chain import make_chain
from node.auth.oauth.setup import make_token_verifier
from node.broker.metadata import changes
from node.broker.metadata.accounts.passwords import import_hash
from node.broker.metadata.records import QueueRecord, Scope
from node.config.settings import Config, load
from node.core import NodeCore
from node.net.listener import Listener
from node.runtime.core_factory import session_options
from node.runtime.login_gate import LoginGate
from node.runtime.protocols import PROTOCOLS, services_of, session_factory_of
from node.session.context import SessionOptions
from node.session.control_loop import Service
from node.session.interfaces import CheckLogin
from tests.auth.oauth.signer import AUDIENCE
from tests.contract.client import DONE, Client
from tests.contract.driver import Dialect, Login
from tests.management.api.simulated import SimulatedLoop
from tests.node.parts import handles_of, host_of
from tests.sim.cluster import SimCluster
from tests.sim.limits import Limits
from tests.sim.world import SimNode

USER, WITNESS, PASSWORD, VHOST = "ann", "witness", "right", "shop"
ALL, NONE = ".*", "^$"
ALL_SCOPES = [f"{AUDIENCE}.{action}:*/*/*" for action in ("configure", "write", "read")]
LOCAL, REMOTE = "127.0.0.1", "192.0.2.1"
REST_MS = 100
GRACE_MS = 1_000
WAIT_MS_MAX = 15_000


class Shell:
    """What node/app.py puts between the sockets and the core."""

    def __init__(self, config: Config, core: NodeCore, wake: Any) -> None:
        self._core, self._wake = core, wake
        self.authenticator = Authenticator(
            lambda: core.metadata, make_token_verifier(config), make_chain(config)
        )
        self._logins = LoginGate(config, host_of(core), self.authenticator)
        self.listener = Listener(
            core.frontend,
            wake,
            self._check_login,
            config.connections_max,
        )

    def _check_login(self, request: CheckLogin) -> None:
        def result(conn: int, answer: Any) -> None:
            self._core.frontend.login_result(conn, answer)
            self._wake()

        self._logins.answer(request, result, self._core.frontend.is_connected)


class Broker(SimCluster):
    """USER and WITNESS may do everything in VHOST. Clients speak `dialect`, unless they are told otherwise."""

    def __init__(self, dialect: Dialect, nodes: int, settings: dict[str, Any], shards: int = 1) -> None:
        self.config = _config(**settings)
        self.dialect = dialect
        super().__init__(1, nodes, shards, Limits(silent_ms_max=GRACE_MS))
        self.shells = {
            node: Shell(self.config, core, partial(self.world.wake, self.world.nodes[node]))
            for node, core in self.cores.items()
        }
        self.loop = SimulatedLoop(self.world, step_ms=10)
        self._errors: list[dict[str, Any]] = []
        self.loop.set_exception_handler(lambda _, error: self._errors.append(error))
        self._numbers = count(1)
        while not all(handle.leader for core in self.cores.values() for handle in handles_of(core).values()):
            self.world.run(steps=10)
        if nodes > 1:
            self.wait(1_000)  # until the nodes know each other's state
        self.change(
            changes.add_vhost(0, VHOST), *user_with_permissions(USER), *user_with_permissions(WITNESS)
        )

    def session_options(self) -> SessionOptions:
        return session_options(self.config, self.config.memory_bytes_max)

    def services(self, core: NodeCore) -> list[Service]:
        return services_of(self.config, core)

    def _carry_out(self, sim: SimNode, output: Any) -> None:
        self.shells[sim.id].listener.execute([output])

    def close(self) -> None:
        for shell in self.shells.values():
            shell.listener.close()
            shell.authenticator.close()
        for task in asyncio.all_tasks(self.loop):
            task.cancel()
        try:
            self.wait(10)
        finally:
            self.loop.close()

    def wait(self, ms: int = REST_MS) -> None:
        self.loop.run_until_complete(asyncio.sleep(ms / 1000))
        assert self._errors == []

    def wait_until(self, is_reached: Callable[[], bool]) -> None:
        deadline_ms = self.world.now_ms + WAIT_MS_MAX
        while not is_reached():
            assert self.world.now_ms < deadline_ms
            self.wait(10)

    # What operators do

    def change(self, *commands: tuple[bytes, ...]) -> None:
        for command in commands:
            self.cores[1].submit(METADATA_GROUP, command)
        self.world.wake(self.world.nodes[1])
        self.wait()

    def permit(self, *, configure: str = ALL, write: str = ALL, read: str = ALL) -> None:
        self.change(changes.set_permissions(0, USER, VHOST, configure, write, read))

    def limit(self, scope: Scope, name: str, value: int | str | None) -> None:
        self.change(changes.set_limits(0, scope, USER if scope is Scope.USER else VHOST, {name: value}))

    def add_store(self) -> QueueRecord:
        """A queue in shard 1 that keeps what is published to the topic `t`."""
        name, arguments = ("store", {}) if self.dialect.has_topics else ("t", {"x-queue-type": "stream"})
        flags = {"durable": True, "exclusive": False, "auto_delete": False}
        self.change(
            changes.declare_queue(0, VHOST, name, arguments=arguments, group=1, session=0, **flags),
            changes.bind_queue(0, VHOST, name, "amq.topic", "t", {}, session=0),
        )
        return self.cores[1].metadata.topology.queue(VHOST, name)

    # Clients

    def require_topics(self) -> None:
        if not self.dialect.has_topics:
            pytest.skip("the protocol has no topics")

    def open(self, *, node: int = 1, host: str = LOCAL, dialect: Dialect | None = None) -> Client:
        """A client that has said nothing yet."""
        dialect = dialect or self.dialect
        protocol = PROTOCOLS[dialect.protocol]
        sessions = session_factory_of(
            self.config, self.cores[node], (protocol.ports or protocol.shares.ports)[0]
        )
        accept = partial(self.shells[node].listener.accept, sessions)
        return Client(dialect.new_driver(), self.world, accept, (host, next(self._numbers)), self.wait)

    def login(self, user: str = USER, password: str = PASSWORD, vhost: str = VHOST, name: str = "") -> Login:
        return Login(user, password, vhost, name or f"c{next(self._numbers)}")

    def attempt(self, *login: str, **where: Any) -> Client:
        """A client that has tried to log in. The arguments are those of `login` and `open`."""
        client = self.open(**where)
        client.connect(self.login(*login))
        return client

    def client(self, *login: str, **where: Any) -> Client:
        client = self.attempt(*login, **where)
        assert client.outcome is DONE, client.seen
        return client

    def subscriber(self, topic: str = "t", user: str = WITNESS, **where: Any) -> Client:
        client = self.client(user, **where)
        assert client.subscribe(topic) is DONE, client.seen
        return client


@cache
def _config(**settings: Any) -> Config:
    flags = {"name": "n1", "data": "nowhere", "memory_bytes_max": 1 << 30} | settings
    return load(None, {name: str(value) for name, value in flags.items()})


def user_with_permissions(user: str, vhost: str = VHOST) -> list[tuple[bytes, ...]]:
    """Its password has one of RabbitMQ's hashes, which are quick to check."""
    salt = b"salt"
    salt, hashed = import_hash(b64encode(salt + hashlib.sha256(salt + PASSWORD.encode()).digest()).decode())
    return [changes.add_user(0, user, salt, hashed), changes.set_permissions(0, user, vhost, ALL, ALL, ALL)]
