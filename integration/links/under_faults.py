"""A shovel carries a backlog while nodes on both sides are killed, and its connections are cut.

python -m integration.links.under_faults pull|push|from-rabbitmq|to-rabbitmq [--messages N] [--faults N]

The shovel runs in a Warren of three nodes. The remote broker is another one, or one node of RabbitMQ with a quorum
queue. The source is filled before the faults and the destination is read after them, so no client adds a duplicate.
"""

import argparse
import itertools
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from bench.ports import PortBlock
from bench.rabbitmq import Missing, RabbitMq
from integration.harness import HOST, Cluster, Node, temporary_directory, wait_for
from integration.links.amqp10_peers import Peer
from integration.links.numbered_queue import QUEUE, numbered_queue
from integration.links.proxy import Proxy

ROUTES = ("pull", "push", "from-rabbitmq", "to-rabbitmq")
FAULTS = ("kill_owner", "lose_answers", "kill_remote", "cut", "kill_local", "stall", "freeze_owner")
"""Methods of `Trial`."""
SETTINGS = {"shards": 3}
HEARTBEAT_S = 3
UNANSWERED_S = 0.3
PROGRESS_S_MAX = 180.0


@dataclass(slots=True, frozen=True)
class Outcome:
    """What the destination has.

    Args:
        twice: copies beyond the first.
        overtaken: messages whose first copy came behind that of a later message.
        doubtful: as the shovel has counted.
        faults: those that struck before the destination had as many messages as were sent.
    """

    lost: int
    twice: int
    overtaken: int
    doubtful: int = 0
    faults: int = 0


def judge(numbers: Sequence[int], count: int, *, doubtful: int = 0, faults: int = 0) -> Outcome:
    firsts = list(dict.fromkeys(numbers))
    overtaken = sum(each < top for each, top in zip(firsts, itertools.accumulate(firsts, max), strict=True))
    lost = len(set(range(count)).difference(firsts))
    return Outcome(lost, len(numbers) - len(firsts), overtaken, doubtful, faults)


class Side(Protocol):
    """The queue at one end of the shovel."""

    @property
    def broker(self) -> Cluster | RabbitMq | Peer: ...

    def end(self, ports: Sequence[int]) -> dict[str, object]:
        """The shovel's keys, without their prefix. No ports: the shovel runs in this broker."""

    def declare(self) -> int:
        """Returns how many messages are ready."""

    def fill(self, count: int) -> None: ...

    def drain(self) -> Sequence[int]: ...

    def is_empty(self) -> bool:
        """Also of unacked messages."""


@dataclass(frozen=True)
class Amqp091Side:
    broker: Cluster | RabbitMq

    @property
    def port(self) -> int:
        return _ports(self.broker)[0]

    def end(self, ports: Sequence[int]) -> dict[str, object]:
        uris = [f"amqp://guest:guest@{HOST}:{port}?heartbeat={HEARTBEAT_S}" for port in ports]
        return {"uri": uris or "amqp://", "queue": QUEUE}

    def declare(self) -> int:
        with numbered_queue(self.port) as queue:
            return queue.declare()

    def fill(self, count: int) -> None:
        with numbered_queue(self.port) as queue:
            queue.fill(count)

    def drain(self) -> Sequence[int]:
        with numbered_queue(self.port) as queue:
            return queue.drain()

    def is_empty(self) -> bool:
        if isinstance(self.broker, Cluster):
            return not sum(self.broker.counts(QUEUE, _serving(self.broker)[0]))
        return f"{QUEUE}\t0" in self.broker.control("list_queues", "name", "messages").splitlines()


class Trial:
    """One backlog on its way. A fault lasts as long as its block, in which the shovel must get on."""

    def __init__(self, local: Side, remote: Side, proxy: Proxy, *, is_pulled: bool) -> None:
        assert isinstance(local.broker, Cluster)
        self._local, self._remote, self._proxy = local.broker, remote.broker, proxy
        self._is_pulled = is_pulled
        self._source, self._destination = (remote, local) if is_pulled else (local, remote)

    def run(self, count: int, faults: Sequence[str], prefetch: int, log: Callable[[str], None]) -> Outcome:
        self._destination.declare()
        self._source.declare()
        self._source.fill(count)
        self._create_shovel(prefetch)
        step, struck = count // (len(faults) + 1), 0
        for number, fault in enumerate(faults, 1):
            arrived = self._wait_arrived(number * step)
            struck += arrived < count
            log(f"{arrived:>9,} have arrived: {fault}")
            with getattr(self, fault)():
                self._wait_arrived(min(arrived + step // 2, count))
        self._wait_arrived(count)
        assert wait_for(self._is_done, PROGRESS_S_MAX, 0.2), self._row()
        row = self._row()
        log(f"the source is empty; the shovel has counted {row['forwarded']:,}")
        return judge(self._destination.drain(), count, doubtful=row["doubtful"], faults=struck)

    def _create_shovel(self, prefetch: int) -> None:
        value: dict[str, object] = {"src-prefetch-count": prefetch}
        for prefix, side in (("src", self._source), ("dest", self._destination)):
            end = side.end(() if side.broker is self._local else self._proxy.ports)
            value |= {f"{prefix}-{key}": each for key, each in end.items()}
        self._local.nodes[0].api("PUT", "parameters/shovel/%2F/trial", {"value": value})

    # -- progress

    def _wait_arrived(self, count: int) -> int:
        """Returns how many the destination has. They are fewer only if the shovel has nothing left to carry."""
        arrived = 0

        def has_arrived() -> bool:
            nonlocal arrived
            arrived = self._destination.declare()
            return arrived >= count

        assert wait_for(has_arrived, PROGRESS_S_MAX) or self._is_done(), (arrived, self._row())
        return arrived

    def _row(self) -> Any:
        return _serving(self._local)[0].api("GET", "links")[0]

    def _is_done(self) -> bool:
        return self._source.is_empty() and self._row()["state"] == "running"

    def _owner(self) -> Node:
        return self._local[wait_for(lambda: self._row()["node"], PROGRESS_S_MAX).rpartition("@")[2]]

    # -- faults

    @contextmanager
    def kill_owner(self) -> Iterator[None]:
        yield from self._kill(self._local, self._owner())

    @contextmanager
    def kill_local(self) -> Iterator[None]:
        yield from self._kill(self._local, self._local.wait_leader(self._local.group_of(QUEUE)))

    @contextmanager
    def kill_remote(self) -> Iterator[None]:
        if isinstance(remote := self._remote, Cluster):
            yield from self._kill(remote, remote.wait_leader(remote.group_of(QUEUE)))
        else:
            with self._held():
                remote.kill_and_restart()
            yield

    def _kill(self, cluster: Cluster, node: Node) -> Iterator[None]:
        node.kill()
        yield
        with self._held():
            cluster.restart(node)

    @contextmanager
    def _held(self) -> Iterator[None]:
        """Nothing passes while a broker starts, or the backlog would be gone before the next fault."""
        self._proxy.is_held = True
        yield
        self._proxy.is_held = False

    @contextmanager
    def freeze_owner(self) -> Iterator[None]:
        """It wakes with its messages and its sockets, when another node has taken over."""
        owner = self._owner()
        owner.pause()
        yield
        owner.resume()

    @contextmanager
    def cut(self) -> Iterator[None]:
        self._proxy.cut()
        yield

    @contextmanager
    def lose_answers(self) -> Iterator[None]:
        """Messages arrive, but their acks or confirms never do."""
        self._proxy.stall(to_broker=self._is_pulled, from_broker=not self._is_pulled)
        time.sleep(UNANSWERED_S)
        self._proxy.cut()
        yield

    @contextmanager
    def stall(self) -> Iterator[None]:
        """Only the heartbeats reveal it."""
        self._proxy.stall(to_broker=True, from_broker=True)
        yield
        self._proxy.stall(to_broker=False, from_broker=False)


def _serving(cluster: Cluster) -> list[Node]:
    return [node for node in cluster.nodes if node.is_running and not node.paused]


def _ports(broker: Cluster | RabbitMq) -> list[int]:
    if isinstance(broker, Cluster):
        return [node.amqp for node in _serving(broker)]
    return [int(host.rpartition(":")[2]) for host in broker.hosts]


@contextmanager
def trial(route: str, directory: Path) -> Iterator[Trial]:
    """Start the brokers for one of `ROUTES`."""
    with ExitStack() as stack:
        remote: Cluster | RabbitMq
        if route.endswith("rabbitmq"):
            ports = PortBlock()
            stack.callback(ports.release)
            remote = stack.enter_context(RabbitMq(directory / "remote", nodes=1, ports_from=ports.base + 10))
        else:
            remote = stack.enter_context(Cluster(directory / "remote", settings=SETTINGS, name="remote"))
        proxy = stack.enter_context(Proxy(_ports(remote)))
        local = stack.enter_context(Cluster(directory / "local", settings=SETTINGS, name="local"))
        yield Trial(
            Amqp091Side(local), Amqp091Side(remote), proxy, is_pulled=route in ("pull", "from-rabbitmq")
        )


def main() -> int:
    """1 if a message is lost; between two Warrens, also if one is repeated or overtaken."""
    parser = argparse.ArgumentParser(
        prog="python -m integration.links.under_faults", description=__doc__.partition("\n")[0]
    )
    parser.add_argument("route", choices=ROUTES)
    parser.add_argument("--messages", type=int, default=1_000_000)
    parser.add_argument("--faults", type=int, default=3 * len(FAULTS))
    parser.add_argument("--prefetch", type=int, default=1_000)
    parser.add_argument(
        "--keep", type=Path, metavar="DIR", help="a new folder for the data and logs of the nodes"
    )
    asked, began_s = parser.parse_args(), time.monotonic()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the brokers are stopped

    def log(line: str) -> None:
        print(f"{time.monotonic() - began_s:4.0f} s  {line}", flush=True)

    faults = list(itertools.islice(itertools.cycle(FAULTS), asked.faults))
    try:
        with temporary_directory() as directory, trial(asked.route, asked.keep or directory) as running:
            found = running.run(asked.messages, faults, asked.prefetch, log)
    except Missing as error:
        parser.error(str(error))
    log(
        f"{asked.route}, {asked.messages:,} messages, {found.faults} faults: lost {found.lost:,}, "
        f"twice {found.twice:,}, overtaken {found.overtaken:,}, doubtful {found.doubtful:,}"
    )
    is_exact = asked.route.endswith("rabbitmq") or not (found.twice or found.overtaken)
    return 0 if is_exact and not found.lost else 1


if __name__ == "__main__":
    sys.exit(main())
