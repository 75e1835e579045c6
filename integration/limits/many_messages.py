"""Caps the memory of a node, and fills one of its queues with small messages."""

import contextlib
import resource
import struct
from collections.abc import Callable, Iterator, Sequence

import pika

from integration.harness import PROGRAM, Node
from integration.helpers.raw_client import BODY, CONTENT, Raw, frame, publish, short

BURST = 2000
QUEUE = "many"
NUMBER = b"#" * 12
DAY_MS = 86_400_000
BEGIN, END = publish(1, QUEUE), frame(BODY, 1, bytes(16))


def capped(
    size_bytes: int, program: tuple[str, ...] = PROGRAM, *, kind: int = resource.RLIMIT_DATA
) -> tuple[str, ...]:
    """The program of a node, started as by `prlimit`."""
    script = (
        "import os, resource, sys;"
        f"resource.setrlimit({kind}, ({size_bytes}, {size_bytes}));"
        "os.execv(sys.executable, [sys.executable, '-P', *sys.argv[1:]])"
    )
    return ("-c", script, *program)


@contextlib.contextmanager
def under_rlimit(nodes: Sequence[Node], size_bytes: int) -> Iterator[None]:
    """Like `contained`, but by RLIMIT_DATA."""
    for node in nodes:
        node.program = capped(size_bytes, node.program)
    yield


Limit = Callable[[Sequence[Node], int], contextlib.AbstractContextManager[object]]


def scattered_ms(number: int) -> int:
    """Each message gets another time, in no order."""
    return DAY_MS + number * 7919 % DAY_MS


def expiring(number: int) -> bytes:
    return (
        BEGIN
        + frame(CONTENT, 1, struct.pack(">HHQH", 60, 0, 16, 0x100) + short(str(scattered_ms(number))))
        + END
    )


def numbered(header: str, *, exchange: str = "", queue: str = QUEUE) -> Callable[[int], bytes]:
    """Makes small messages for a queue or an exchange, each with its number in a header."""
    properties = pika.BasicProperties(delivery_mode=2, headers={header: NUMBER.decode()})
    frames = pika.frame.Method(1, pika.spec.Basic.Publish(exchange=exchange, routing_key=queue)).marshal()
    frames += pika.frame.Header(1, 1, properties).marshal() + pika.frame.Body(1, b"x").marshal()
    return lambda number: frames.replace(NUMBER, b"%012d" % number)


def fill(node: Node, message: Callable[[int], bytes], count: int) -> None:
    """Publish messages to `QUEUE`, and wait for their confirms."""
    with Raw(node, timeout_s=120).open() as client:
        assert client.is_alive()
        confirmed = 0
        for first in range(0, count, BURST):
            client.send(b"".join(map(message, range(first, min(first + BURST, count)))))
            while confirmed < (first if first + BURST < count else count):
                confirmed = max(confirmed, int.from_bytes(client.wait(60, 80)[:8]))
