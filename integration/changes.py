"""Changes of the metadata, each used at once at another node, in all protocols, while nodes are killed and cut off.

    python -m integration.changes [CHANGES]

A change or a use that gets no answer proves nothing, and is not counted.
"""

import itertools
import random
import socket
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http.client import HTTPException
from typing import Any

import pika
from pika.exceptions import AMQPError, ChannelClosedByBroker, UnroutableError

from integration.harness import ANSWER_S_MAX, HOST, Node, temporary_directory
from integration.helpers.cuttable_cluster import CuttableCluster
from tests.contract.driver import Dialect, Done, Event, Login, Message, Refused
from tests.contract.drivers import dialects

OFFSETS = {"amqp091": 0, "amqp10": 0, "stomp": 5, "mqtt": 10}
"""How far each protocol's port lies above the node's port for AMQP."""
DIALECTS = [each for each in dialects() if str(each) in ("AMQP-0-9-1", "AMQP-1.0", "STOMP", "MQTT-5-clean")]
FORBIDDEN = ("channel.close 403", "rejected unauthorized-access", "ERROR access_refused", "PUBACK 0x87")
FAULT_S = 8.0
"""A fault lasts so long, which is longer than the grace period. So does the calm between two."""
PASSWORD = "changes"


class Undecided(Exception):
    """The node has refused for a reason that is no answer to the question, such as a cut-off."""


UNANSWERED = (Undecided, OSError, AMQPError, HTTPException)


class AllProtocols(CuttableCluster):
    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        ports = {name: f"{HOST}:{node.amqp + OFFSETS[name]}" for name in ("stomp", "mqtt")}
        super()._write(node, {**settings, **ports})


class Client:
    """A driver of the contract suite, on a real socket."""

    def __init__(self, dialect: Dialect, node: Node, user: str, name: str) -> None:
        self.driver = dialect.new_driver()
        self._socket = socket.create_connection((HOST, node.amqp + OFFSETS[dialect.protocol]), ANSWER_S_MAX)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._events: list[Event] = []
        self.driver.connect(Login(user, PASSWORD, "/", name))

    def close(self) -> None:
        self._socket.close()

    def next_event(self) -> Event:
        while not self._events:
            self._socket.sendall(self.driver.data_to_send())
            if not (data := self._socket.recv(1 << 16)):
                raise Undecided
            self._events += self.driver.receive(data)
        return self._events.pop(0)

    def await_done(self) -> None:
        if not isinstance(self.next_event(), Done):
            raise Undecided

    def publish(self, topic: str) -> bool:
        """Whether the message is confirmed, and not forbidden."""
        self.driver.publish(Message(topic, topic.encode()), is_confirmed=True)
        event = self.next_event()
        if isinstance(event, Refused) and event.code not in FORBIDDEN:
            raise Undecided
        return isinstance(event, Done)


@dataclass
class Result:
    used: Counter[str] = field(default_factory=Counter)
    wrong: list[str] = field(default_factory=list)
    faults: Counter[str] = field(default_factory=Counter)
    waits_s: list[float] = field(default_factory=list)

    def judge(self, change: str, use: str, *, is_right: bool) -> None:
        self.used[change] += 1
        if not is_right:
            self.wrong.append(f"{change}, then {use}")


class Worker:
    """Has a user and a queue of its own. Each round takes two nodes and a protocol, and makes two changes."""

    def __init__(self, nodes: list[Node], number: int, result: Result) -> None:
        self._nodes = nodes
        self._rng = random.Random(number)
        self._name = f"w{number}"
        self._keys = (f"{self._name}k{each}" for each in itertools.count())
        self._result = result
        self._plays = itertools.cycle((self._bind, self._subscribe, self._revoke, self._delete))
        self._subscribers = itertools.islice(itertools.cycle(DIALECTS), number, None)
        self._bound: dict[
            str, tuple[bool, str]
        ] = {}  # by key: whether its message must be in the queue, and its use
        nodes[0].api("PUT", f"users/{self._name}", {"password": PASSWORD, "tags": ""})
        nodes[0].api("PUT", f"queues/%2F/{self._name}", {"durable": True})
        self._permit(nodes[0], ".*")
        self._may_write = True

    @property
    def unjudged(self) -> int:
        return len(self._bound)

    def play_round(self) -> None:
        here, there = self._rng.sample(self._nodes, 2)
        play = next(self._plays)
        with suppress(*UNANSWERED):
            if not self._may_write:
                self._permit(here, ".*")
            play(here, there, self._rng.choice(DIALECTS))

    def _change(self, call: Callable[..., object], *arguments: Any, **keywords: Any) -> None:
        began_s = time.monotonic()
        call(*arguments, **keywords)
        self._result.waits_s.append(time.monotonic() - began_s)

    @contextmanager
    def _client(self, dialect: Dialect, node: Node) -> Iterator[Client]:
        with closing(Client(dialect, node, self._name, next(self._keys))) as client:
            client.await_done()
            yield client

    def _bind(self, here: Node, there: Node, dialect: Dialect) -> None:
        first, second = next(self._keys), next(self._keys)
        with self._client(dialect, there) as client, _channel(here) as channel:
            channel.queue_bind(self._name, "amq.topic", second)
            self._change(channel.queue_bind, self._name, "amq.topic", first)
            self._bound[first] = (self._sent(client, first), f"{dialect} at {there.name}")
            self._change(channel.queue_unbind, self._name, "amq.topic", second)
            self._bound[second] = (not self._sent(client, second), f"{dialect} at {there.name}")
            channel.queue_unbind(self._name, "amq.topic", first)

    def _sent(self, client: Client, key: str) -> bool:
        if not client.publish(key):
            self._result.wrong.append(f"{key} is forbidden")
        return True

    def _subscribe(self, here: Node, there: Node, dialect: Dialect) -> None:
        kind = next(self._subscribers)
        with self._client(dialect, there) as publisher, self._client(kind, here) as subscriber:
            for key in (next(self._keys), next(self._keys)):
                subscriber.driver.subscribe(key)
                self._change(subscriber.await_done)
                self._sent(publisher, key)
                try:
                    event = subscriber.next_event()
                except TimeoutError:
                    event = None
                if isinstance(event, Refused):
                    raise Undecided
                is_right = isinstance(event, Message) and event.body == key.encode()
                self._result.judge(f"subscribe by {kind}", f"{dialect} at {there.name}", is_right=is_right)

    def _permit(self, node: Node, write: str) -> None:
        self._may_write = False  # a change without an answer may still be made
        permissions = {"configure": ".*", "write": write, "read": ".*"}
        self._change(node.api, "PUT", f"permissions/%2F/{self._name}", permissions)
        self._may_write = write == ".*"

    def _revoke(self, here: Node, there: Node, dialect: Dialect) -> None:
        use, key = f"{dialect} at {there.name}", next(self._keys)
        with self._client(dialect, there) as first, self._client(dialect, there) as second:
            self._sent(first, key)  # so that its route is cached
            self._permit(here, "^$")
            self._result.judge("revoke", use, is_right=not first.publish(key))
            self._permit(here, ".*")
            self._result.judge("grant", use, is_right=second.publish(key))

    def _delete(self, here: Node, there: Node, _dialect: Dialect) -> None:
        """Only AMQP 0-9-1 can name any exchange, and have a message returned."""
        name, use = next(self._keys), f"AMQP-0-9-1 at {there.name}"
        with _channel(here) as channel, _channel(there) as publisher:
            channel.exchange_declare(name, "fanout")
            channel.queue_declare(name, durable=True)
            channel.queue_bind("other-route", name)
            publisher.basic_publish(name, "", b"so that its route is cached")
            self._change(channel.queue_delete, name)
            is_returned = _raises(UnroutableError, publisher.basic_publish, "", name, b"", mandatory=True)
            self._result.judge("delete a queue", use, is_right=is_returned)
            self._change(channel.exchange_delete, name)
            is_refused = _raises(ChannelClosedByBroker, publisher.basic_publish, name, "", b"")
            self._result.judge("delete an exchange", use, is_right=is_refused)

    def judge_bindings(self) -> None:
        with _channel(self._nodes[0]) as channel:
            bodies = set(iter(lambda: channel.basic_get(self._name, auto_ack=True)[2], None))
        for key, (is_bound, use) in self._bound.items():
            self._result.judge(
                "bind" if is_bound else "unbind", use, is_right=(key.encode() in bodies) == is_bound
            )


@contextmanager
def _channel(node: Node) -> Iterator[Any]:
    with pika.BlockingConnection(pika.URLParameters(node.url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        yield channel


def _raises(error: type[Exception], call: Callable[..., object], *arguments: Any, **keywords: Any) -> bool:
    try:
        call(*arguments, **keywords)
    except error:
        return True
    return False


def _break_nodes(cluster: AllProtocols, result: Result, is_over: threading.Event) -> None:
    for count, node in enumerate(itertools.cycle(cluster.nodes)):
        if is_over.wait(FAULT_S):
            return
        if count % 2:
            cluster.cut_off(node)
            time.sleep(FAULT_S)
            cluster.reconnect(node)
        else:
            node.kill()
            time.sleep(FAULT_S)
            node.start()
        result.faults["cut-offs" if count % 2 else "kills"] += 1
        print(f"{result.faults.total()} faults and {result.used.total()} changes so far", file=sys.stderr)
        cluster.wait_ready()


def run(cluster: AllProtocols, changes: int, *, workers: int = 4, has_faults: bool = True) -> Result:
    """Each message also has another route, so that no node has a reason to doubt its copy of the metadata."""
    result, is_over, node = Result(), threading.Event(), cluster.nodes[0]
    node.api("PUT", "queues/%2F/other-route", {"durable": True, "arguments": {"x-max-length": 1}})
    node.api("POST", "bindings/%2F/e/amq.topic/q/other-route", {"routing_key": "#"})
    team = [Worker(cluster.nodes, number, result) for number in range(workers)]

    def is_enough() -> bool:
        has_met_faults = faults is None or faults.done() or len(result.faults) == 2  # a kill and a cut-off
        return has_met_faults and result.used.total() + sum(each.unjudged for each in team) >= changes

    def work(worker: Worker) -> None:
        while not is_enough() and not is_over.is_set():
            worker.play_round()

    with ThreadPoolExecutor(workers + 1) as pool:
        faults = pool.submit(_break_nodes, cluster, result, is_over) if has_faults else None
        try:
            list(pool.map(work, team))
        finally:
            is_over.set()
    if faults is not None:
        faults.result()
    for worker in team:
        worker.judge_bindings()
    return result


def main() -> int:
    with temporary_directory() as directory, AllProtocols(directory, nodes=5) as cluster:
        result = run(cluster, int(sys.argv[1]) if len(sys.argv) > 1 else 10_000)
    waits_s = sorted(result.waits_s)
    print(f"{result.used.total()} changes were used at another node: {dict(result.used)}")
    print(
        f"{dict(result.faults)}; a change waited {waits_s[len(waits_s) // 2]:.3f} s, at most {waits_s[-1]:.1f} s"
    )
    print(f"wrong: {len(result.wrong)}", *result.wrong[:20], sep="\n")
    return 1 if result.wrong else 0


if __name__ == "__main__":
    sys.exit(main())
