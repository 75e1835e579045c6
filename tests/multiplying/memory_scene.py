"""Measures what nodes allocate while things are created, and records what they charge for these."""

import asyncio
import gc
import logging
import sys
import tracemalloc
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest import mock

from node.config.settings import load
from node.links.manager import LinkManager, ManagerOptions
from node.management.administration import Administration
from node.management.interfaces import Caller
from node.protocols.amqp091.wire.methods import ChannelClose, ConnectionClose, Method
from node.runtime.protocols import PROTOCOLS, session_factory_of
from node.session.channels.transaction import Transaction
from node.session.flow_control.charges import Charge
from node.session.flow_control.memory_guard import MemoryGuard
from tests.contract.driver import Dialect, Done, Login, Refused
from tests.leftovers import freeze_heap
from tests.links.pair import Network, Wire
from tests.node.parts import tracer_of
from tests.sim.checks.memory import check_memory

WARM_UP = 3
"""Things that are created before the measurement, for what only the first ones allocate."""
GUEST = Caller("guest", ("administrator",))
TRANSACTIONS = "transaction"
"""The budget of `BackPressure` for them."""
_CACHED_FUNCTION = type(cache(int))


class Peer:
    """A client's socket. `on_data` gets what the node writes."""

    def __init__(
        self, scene: Scene, protocol: str, on_data: Callable[[bytes], object] = lambda _: None
    ) -> None:
        self._broker, self.on_data, self.error = scene.here, on_data, ""
        self.conn = scene.here.accept(self, protocol)

    def feed(self, chunks: list[bytes]) -> None:
        self.on_data(b"".join(chunks))

    def send(self, data: bytes) -> None:
        self._broker.receive(self.conn, data)
        assert not self.error


class Speaker:
    """A client of any dialect. Each request must succeed."""

    def __init__(
        self, scene: Scene, dialect: Dialect, name: str, user: str = "guest", vhost: str = "/"
    ) -> None:
        self.driver, self._scene, self._events = dialect.new_driver(), scene, []
        self._peer = Peer(
            scene, dialect.protocol, lambda data: self._events.extend(self.driver.receive(data))
        )
        self.driver.connect(Login(user, user, vhost, name))
        self.finish()

    def finish(self) -> None:
        for _ in range(10):
            if data := self.driver.data_to_send():
                self._peer.send(data)
            elif Done() in self._events:
                break
            else:
                self._scene.here.wait(1)
        events, self._events = self._events, []
        assert Done() in events
        assert not any(isinstance(each, Refused) for each in events), events


class Scene(Network):
    """The node `here` has the clients and the links. `there` is made by the rows that need another broker."""

    def __init__(self) -> None:
        super().__init__()
        self.here = self.node("here")
        self.core = self.here.core
        self._administration = Administration(self.core, self.here.turn)

    def node(self, name: str) -> Any:
        broker = self.broker(name)
        for key, protocol in PROTOCOLS.items():
            broker.sessions[key] = session_factory_of(
                _config(), broker.core, (protocol.ports or protocol.shares.ports)[0]
            )
        return broker

    def run_links(self, **options: Any) -> LinkManager:
        self.node("there")
        self.tickers.append(
            LinkManager(self.core, self.here, ManagerOptions("here", **options), lambda _: None)
        )
        return self.tickers[0]

    def change(self, command: Callable[[int], Any]) -> None:
        """As the HTTP API does it."""
        asyncio.run(self._administration.change(GUEST, "a change", command))

    def call(self, client: Any, *requests: Method, channel: int = 1) -> list[Any]:
        client.send(channel, *requests)
        answers = client.take_methods()
        assert answers
        assert not any(isinstance(each, ChannelClose | ConnectionClose) for each in answers), answers
        return answers

    def forget_clients(self) -> None:
        """The nodes keep their connections, but what the clients have allocated is freed."""
        deaf = SimpleNamespace(feed=lambda _: None)
        for broker in self.brokers.values():
            broker._ends.update(
                {conn: deaf for conn, end in broker._ends.items() if not isinstance(end, Wire)}
            )

    def forget_losses(self) -> None:
        """Some things come with unroutable messages. Their notes have a bound of their own."""
        for broker in self.brokers.values():
            tracer_of(broker.core).losses.by_source.clear()


Create = Callable[[int], object]
"""Creates the thing with this number."""


class Row(NamedTuple):
    """One kind of thing.

    Args:
        prepare: makes what the things need, and returns how to create one.
        charges: the names of all that must be charged for each.
        covers: the entries of the code's tables that it stands for: see test_memory.py.
        bound: in place of a charge, how many a node allows.
        settle_s: the time that the things need to come about.
    """

    name: str
    prepare: Callable[[Scene], Create]
    charges: set[str]
    covers: tuple[object, ...] = ()
    count: int = 32
    bound: int = 0
    settle_s: float = 0.25


class Result(NamedTuple):
    """In bytes, for each thing. `classes`: of which each has brought at least one object."""

    measured: int
    charged: dict[str, int]
    classes: set[type]


def measure(row: Row, classes: tuple[type, ...]) -> Result:
    _clear_caches()
    freeze_heap()
    scene = Scene()
    create = row.prepare(scene)
    for number in range(WARM_UP):
        create(number)
    scene.wait(row.settle_s)
    before = _count(classes)
    with ledger_of_charges() as ledger, tracing():
        for number in range(WARM_UP, WARM_UP + row.count):
            create(number)
        scene.wait(row.settle_s)
        del create
        scene.forget_clients()
        scene.forget_losses()
        gc.collect()
        measured = tracemalloc.get_traced_memory()[0]
    made = {kind for kind, count in (_count(classes) - before).items() if count >= row.count}
    check_memory(scene.core)
    return Result(
        measured // row.count,
        {what: size // row.count for what, size in ledger.items() if size >= row.count},
        made,
    )


def _clear_caches() -> None:
    """The process has them once. Whether one grows its table in a measurement would depend on the earlier tests."""
    for name, module in list(sys.modules.items()):
        for each in vars(module).values() if name.startswith("node.") else ():
            if type(each) is _CACHED_FUNCTION and each.cache_parameters()["maxsize"]:
                each.cache_clear()


def _count(classes: tuple[type, ...]) -> Counter[type]:
    return Counter([type(each) for each in gc.get_objects() if type(each) in classes])


@contextmanager
def tracing() -> Iterator[None]:
    logging.disable()  # pytest keeps every record, and a node only its newest
    tracemalloc.start()
    try:
        yield
    finally:
        tracemalloc.stop()
        logging.disable(logging.NOTSET)


@contextmanager
def ledger_of_charges() -> Iterator[Counter[str]]:
    """The bytes that any node charges meanwhile, by name."""
    ledger: Counter[str] = Counter()

    def recording(function: Callable[..., Any], self: object, *args: Any) -> Any:
        charge = args[-1]
        ledger.update(
            {charge.what: charge.size_bytes} if isinstance(charge, Charge) else {TRANSACTIONS: charge}
        )
        return function(self, *args)

    take_spare = MemoryGuard.take_spare

    def recording_spare(guard: MemoryGuard, session: Any, charge: Charge, used_bytes: int) -> str:
        if not guard.is_low(charge):  # or it calls `take`
            ledger[charge.what] += used_bytes
        return take_spare(guard, session, charge, used_bytes)

    def patch(owner: type, name: str) -> Any:
        record = partial(recording, getattr(owner, name))
        return mock.patch.object(owner, name, lambda *args: record(*args))  # noqa: PLW0108 - a partial is not bound

    with (
        patch(MemoryGuard, "take"),
        mock.patch.object(MemoryGuard, "take_spare", recording_spare),
        patch(MemoryGuard, "pace"),
        patch(MemoryGuard, "spend"),
        patch(Transaction, "_charge"),
    ):
        yield ledger


def all_charges() -> set[str]:
    """The names of the charges that any module defines."""
    modules = [module for name, module in sys.modules.items() if name.startswith("node.")]
    return {each.what for module in modules for each in vars(module).values() if isinstance(each, Charge)} | {
        TRANSACTIONS
    }


@cache
def _config() -> Any:
    return load(None, {"name": "n1", "data": "nowhere"})
