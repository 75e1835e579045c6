"""Celery, amqplib and Paho with the addresses of both sites. Each sends numbers, and again those without a confirm."""

import contextlib
import itertools
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from amqp.exceptions import AMQPError
from kombu.exceptions import OperationalError
from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion

from integration.clients.celery_tasks import make_app
from integration.clients.celery_worker import MODULE, worker
from integration.clients.drivers import NODE_DIRECTORY
from integration.harness import ANSWER_S_MAX, HOST, Node
from integration.mqtt.cluster import port

RETRY_S = 0.1
PERIOD_S = {"Celery": 0.05, "amqplib": 0.005, "Paho": 0.02}


@dataclass(slots=True)
class Ledger:
    """What one library has seen: pairs of a number and a time. `is_sending` tells it when to stop."""

    name: str
    confirms: list[tuple[int, float]] = field(default_factory=list)
    deliveries: list[tuple[int, float]] = field(default_factory=list)
    is_sending: bool = True

    def confirmed(self, number: int) -> None:
        self.confirms.append((number, time.monotonic()))

    def received(self, number: int) -> None:
        self.deliveries.append((number, time.monotonic()))

    def flows_since(self, since_s: float) -> bool:
        """Whether a message that was confirmed since then has arrived."""
        confirmed = {number for number, at_s in self.confirms if at_s > since_s}
        return any(number in confirmed for number, _ in self.deliveries)

    @property
    def lost(self) -> set[int]:
        return {number for number, _ in self.confirms} - {number for number, _ in self.deliveries}

    @property
    def repeated(self) -> int:
        return len(self.deliveries) - len({number for number, _ in self.deliveries})


def longest_pause_s(events: Sequence[tuple[int, float]], from_s: float, to_s: float) -> float:
    """Of the pauses that end between the two times."""
    pairs = itertools.pairwise(at_s for _, at_s in events)
    return max(later - earlier for earlier, later in pairs if from_s < later <= to_s)


@contextlib.contextmanager
def _running(*loops: Callable[[threading.Event], None]) -> Iterator[None]:
    """Each loop runs in a thread until its event is set. What it raises fails the test."""
    ended = threading.Event()
    with ThreadPoolExecutor() as pool:
        futures = [pool.submit(loop, ended) for loop in loops]
        try:
            yield
        finally:
            ended.set()
            for future in futures:
                future.result()


@contextlib.contextmanager
def celery(nodes: Sequence[Node], directory: Path) -> Iterator[Ledger]:
    """A worker with Celery's own failover and pauses. Its task appends the number to a file."""
    ledger, done = Ledger("Celery"), directory / "tasks-done"
    brokers = ";".join(node.url for node in nodes)
    done.touch()

    def send(ended: threading.Event) -> None:
        with make_app(brokers, "classic") as app:
            app.conf.broker_transport_options = {"confirm_publish": True}
            while not ended.wait(PERIOD_S["Celery"]) and ledger.is_sending:
                number = len(ledger.confirms)
                with contextlib.suppress(OperationalError, AMQPError, OSError):
                    app.send_task(f"{MODULE}.note", (str(done), str(number)), ignore_result=True)
                    ledger.confirmed(number)

    def watch(ended: threading.Event) -> None:
        with done.open() as file:
            while not ended.wait(0.02):
                for line in file.readlines():
                    ledger.received(int(line))

    with worker(brokers, "worker", directory / "worker.log"), _running(send, watch):
        yield ledger


@contextlib.contextmanager
def amqplib(nodes: Sequence[Node]) -> Iterator[Ledger]:
    ledger = Ledger("amqplib")
    nodes[0].api("PUT", "queues/%2F/amqplib", {"durable": True})
    command = [
        "node",
        "failover.mjs",
        "amqplib",
        f"{1000 * PERIOD_S['amqplib']:.0f}",
        *[node.url for node in nodes],
    ]
    with subprocess.Popen(
        command, cwd=NODE_DIRECTORY, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as program:
        orders, reports = program.stdin, program.stdout
        assert orders is not None and reports is not None

        def read(_ended: threading.Event) -> None:
            for event, number in map(str.split, reports):
                getattr(ledger, event)(int(number))

        def control(ended: threading.Event) -> None:
            with orders:
                while ledger.is_sending and not ended.wait(0.02):
                    pass
                print("stop", file=orders, flush=True)
                ended.wait()

        with _running(read, control):
            yield ledger


@contextlib.contextmanager
def mqtt(nodes: Sequence[Node]) -> Iterator[Ledger]:
    """The reader subscribes only once, so its session must outlast every switch."""
    ledger, subscribed = Ledger("Paho"), threading.Event()
    reader, writer = [
        paho.Client(CallbackAPIVersion.VERSION2, name, clean_session=False, reconnect_on_failure=False)
        for name in ("reader", "writer")
    ]
    numbers: dict[int, int] = {}  # by packet id
    counter, due_s = itertools.count(), 0.0

    def subscribe(*_: Any) -> None:
        if not subscribed.is_set():
            reader.subscribe("numbers", qos=1)

    def publish() -> None:
        nonlocal due_s
        if subscribed.is_set() and ledger.is_sending and writer.is_connected() and time.monotonic() >= due_s:
            number, due_s = next(counter), time.monotonic() + PERIOD_S["Paho"]
            numbers[writer.publish("numbers", str(number), qos=1).mid] = number

    reader.on_connect, reader.on_subscribe = subscribe, lambda *_: subscribed.set()
    reader.on_message = lambda _client, _data, message: ledger.received(int(message.payload))
    writer.on_publish = lambda _client, _data, packet_id, *_: ledger.confirmed(numbers.pop(packet_id))
    with _running(
        lambda ended: _keep_connected(reader, nodes, ended, lambda: None),
        lambda ended: _keep_connected(writer, [*nodes[1:], nodes[0]], ended, publish),
    ):
        assert subscribed.wait(ANSWER_S_MAX)
        yield ledger


def _keep_connected(
    device: paho.Client, nodes: Sequence[Node], ended: threading.Event, work: Callable[[], None]
) -> None:
    """Paho for Python takes one address at a time."""
    device.username_pw_set("guest", "guest")
    for node in itertools.cycle(nodes):
        with contextlib.suppress(OSError):
            device.connect(HOST, port(node))
            while not ended.is_set() and device.loop(PERIOD_S["Paho"]) == paho.MQTT_ERR_SUCCESS:
                work()
        if ended.wait(RETRY_S):
            break
    device._reset_sockets()  # paho leaves this to the garbage collector
