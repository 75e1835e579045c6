"""One publisher, and then one consumer, across a link that delays each packet by 50 ms in each direction.

A TCP proxy would hide the window, so the packets themselves pass through a tun device. It needs root, and runs in a
network namespace of its own:

    unshare --net python -m bench.distant [--baseline CHECKOUT] [--rounds 3] [--mbit 200]
"""

import argparse
import contextlib
import fcntl
import multiprocessing
import os
import select
import socket
import statistics
import struct
import subprocess
import time
from collections import deque
from collections.abc import Iterator
from pathlib import Path

import pika

from bench.clusters import ClusterError, Warren

FAR_HOST = "127.9.0.2"
"""The link returns a packet for this address with its two addresses swapped, which keeps its checksums."""
DEVICE = "distant"
DELAY_S = 0.05
BODY = bytes(64 << 10)
RAMP_BYTES = 8 << 20
"""The time for these first bytes shows how fast the window opens."""
WARMUP_S, MEASURED_S = 4.0, 6.0
QUEUE = "distant"
_TUNSETIFF, _IFF_TUN_NO_PI = 0x400454CA, 0x1001  # linux/if_tun.h


class Meter:
    """Counts the messages of one client."""

    def __init__(self) -> None:
        self._began_s = time.monotonic()
        self._total_bytes = self._measured_bytes = 0
        self._ramp_s = float("inf")

    def count(self) -> bool:
        """False: the time is over."""
        elapsed_s = time.monotonic() - self._began_s
        self._total_bytes += len(BODY)
        if self._total_bytes == RAMP_BYTES:
            self._ramp_s = elapsed_s
        if elapsed_s > WARMUP_S:
            self._measured_bytes += len(BODY)
        return elapsed_s < WARMUP_S + MEASURED_S

    def figures(self, who: str) -> dict[str, float]:
        return {f"{who}, MB/s": self._measured_bytes / MEASURED_S / 1e6, f"{who}, s for 8 MiB": self._ramp_s}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", type=Path, help="another checkout with its own .venv, to run in turns")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--mbit", type=int, default=200, help="the speed of the link")
    options = parser.parse_args()
    checkouts = [None, options.baseline] if options.baseline else [None]
    series: dict[tuple[str, str], list[float]] = {}
    with delayed_link(options.mbit * 1e6 / 8):
        for checkout in checkouts * options.rounds:
            with Warren(1, checkout=checkout) as cluster:
                for figure, value in measure(int(cluster.hosts[0].rpartition(":")[2])).items():
                    series.setdefault((figure, cluster.name), []).append(value)
    for (figure, name), values in sorted(series.items()):
        print(f"{figure}: {name}: {statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})")


def measure(port: int) -> dict[str, float]:
    with pika.BlockingConnection(pika.ConnectionParameters(FAR_HOST, port)) as connection:
        channel = connection.channel()
        channel.queue_declare(QUEUE, durable=True)
        publisher = Meter()
        while publisher.count():
            channel.basic_publish("", QUEUE, BODY)
        backlog = channel.queue_declare(QUEUE, passive=True).method.message_count
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)) as connection:
        channel = connection.channel()
        for _ in range(backlog):  # the consumer may be faster than the publisher was
            channel.basic_publish("", QUEUE, BODY)
    with pika.BlockingConnection(pika.ConnectionParameters(FAR_HOST, port)) as connection:
        consumer = Meter()
        for method, _, _ in connection.channel().consume(QUEUE, auto_ack=True, inactivity_timeout=WARMUP_S):
            if method is None or not consumer.count():
                break
    return publisher.figures("publisher") | consumer.figures("consumer")


@contextlib.contextmanager
def delayed_link(bytes_per_s: float) -> Iterator[None]:
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        raise ClusterError("this changes the routes of its network: run it as root, under `unshare --net`")
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), _IFF_TUN_NO_PI))
        Path(f"/proc/sys/net/ipv4/conf/{DEVICE}/route_localnet").write_text("1")
        for command in (
            "link set lo up",
            f"link set {DEVICE} txqueuelen 10000 up",
            f"route add table local {FAR_HOST} dev {DEVICE} src 127.0.0.1",
        ):
            subprocess.run(["ip", *command.split()], check=True)
        relay = multiprocessing.get_context("fork").Process(
            target=_relay, args=(device.fileno(), bytes_per_s), daemon=True
        )
        relay.start()
        try:
            yield
        finally:
            relay.kill()
            relay.join()


def _relay(device: int, bytes_per_s: float) -> None:
    """Both directions share the speed, and no packet is lost."""
    os.set_blocking(device, False)
    packets: deque[tuple[float, bytes]] = deque()
    free_s = 0.0
    while True:
        select.select([device], [], [], max(packets[0][0] - time.monotonic(), 0) if packets else None)
        now_s = time.monotonic()
        with contextlib.suppress(BlockingIOError):
            while packet := os.read(device, 2048):
                if packet[0] >> 4 == 4:
                    free_s = max(free_s, now_s) + len(packet) / bytes_per_s
                    packets.append(
                        (free_s + DELAY_S, packet[:12] + packet[16:20] + packet[12:16] + packet[20:])
                    )
        while packets and packets[0][0] <= now_s:
            os.write(device, packets.popleft()[1])


if __name__ == "__main__":
    main()
