"""A fleet of MQTT devices, spread over as many processes as their descriptors need. Each step returns its seconds."""

import contextlib
import math
import multiprocessing
import time
from multiprocessing.connection import Connection
from typing import Any

from bench.generator import LoadError
from bench.wide import mqtt
from bench.wide.devices import Count, Devices, Order
from bench.wide.steps import wait_for

DEVICES_PER_PROCESS = 15_000


class Fleet:
    """`online`: the devices that stay connected. Those with higher numbers only visit."""

    def __init__(self, hosts: list[str], online: int, *, has_tls: bool = False) -> None:
        self.online = range(online)
        self._published = 0
        context = multiprocessing.get_context("spawn")
        self._counts: list[Any] = []
        self._orders: list[Connection] = []
        self._processes = []
        for _ in range(math.ceil(online / DEVICES_PER_PROCESS)):
            ours, theirs = context.Pipe()
            counts = context.RawArray("q", Count.CLOSED + len(hosts))
            process = context.Process(target=_serve, args=(hosts, counts, has_tls, theirs), daemon=True)
            process.start()
            theirs.close()
            self._counts.append(counts)
            self._orders.append(ours)
            self._processes.append(process)
        self._order(range(0))  # they have started

    def close(self) -> None:
        for process, orders in zip(self._processes, self._orders, strict=True):
            process.kill()
            process.join()
            orders.close()

    def count(self, which: int) -> int:
        if not all(process.is_alive() for process in self._processes):
            raise LoadError("a process of the devices has ended")
        return sum(counts[which] for counts in self._counts)

    def connect(self, window: int) -> float:
        self._order(self.online, window)
        took_s = self.wait_until_online()
        self._order(range(0), len(self.online))  # after a failure, all return at once
        return took_s

    def wait_until_online(self) -> float:
        return wait_for("devices online", lambda: self.count(Count.ONLINE), len(self.online))

    def hang_up(self) -> None:
        self._order(self.online)

    def visit(self, devices: range, window: int) -> float:
        """Each connects, takes all messages that were published so far, and leaves."""
        before = self.count(Count.VISITS)
        self._order(devices, window, self._published)
        return wait_for("visits", lambda: self.count(Count.VISITS) - before, len(devices))

    def publish(self, host: str, messages: int = 1) -> None:
        """Send messages to all, each after the PUBACK of the last."""
        with contextlib.closing(mqtt.Publisher(host, "to-all")) as publisher:
            for _ in range(messages):
                publisher.publish(mqtt.TO_ALL, self._published)
                self._published += 1

    def reach_all(self, host: str, messages: int = 1) -> float:
        """Publish, and wait until those that are online have every message."""
        began_s = time.monotonic()
        self.publish(host, messages)
        wait_for("deliveries", lambda: self.count(Count.RECEIVED), self._published * len(self.online))
        return time.monotonic() - began_s

    def check(self) -> None:
        for fault in (Count.LOST_SESSIONS, Count.OUT_OF_ORDER):
            if count := self.count(fault):
                raise LoadError(f"{fault.name.lower().replace('_', ' ')}: {count:,}")

    def _order(self, devices: range, window: int = 0, leaves_with: int | None = None) -> None:
        step = len(self._orders)
        for place, orders in enumerate(self._orders):
            own = devices[(place - devices.start) % step :: step]
            orders.send(Order(own, math.ceil(window / step), leaves_with))
        for orders in self._orders:
            orders.recv()


def _serve(hosts: list[str], counts: Any, has_tls: bool, orders: Connection) -> None:
    with contextlib.suppress(EOFError, KeyboardInterrupt):
        Devices(hosts, counts, has_tls=has_tls).serve(orders)
