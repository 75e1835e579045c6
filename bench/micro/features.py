"""What a message costs with a feature, at a usual size and at ten times that: python -m bench.micro.features [ROW ...].

One node without IO and without Raft, as in `deliver.py`. The figures are processor time. A cost that grows with the
size is worth a look, unless the size is a number of queues: more queues make shorter runs.
"""

import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from bench.micro.deliver import DiscardingLoopback
from node.protocols.amqp091.wire import methods
from node.protocols.amqp091.wire.methods import method_frame
from tests.session.client import Client, content

BODY = bytes(100)
BURST = 200
ROUNDS = 8
QUEUES = 10
TIMEOUT = {"x-consumer-timeout": 600_000}

Rounds = Iterator[tuple[list[bytes], int]]
"""What the client writes in each round, and how many messages that concerns."""
Address = tuple[str, dict[str, Any]]
"""A key, with the arguments of a binding or the headers of a message."""


def route(
    kind: str,
    binding: Callable[[int], Address],
    message: Callable[[int, int], Address],
    client: Client,
    size: int,
) -> Rounds:
    """Ever new messages through `size` bindings to ten queues. `message` gets a binding's number and its own."""
    client.send(1, methods.ExchangeDeclare(exchange="x", type=kind))
    for number in range(size):
        queue, (key, arguments) = f"q{number % QUEUES}", binding(number)
        bind = methods.QueueBind(queue=queue, exchange="x", routing_key=key, arguments=arguments)
        client.send(1, methods.QueueDeclare(queue=queue, durable=True), bind)
    for start in range(0, ROUNDS * BURST, BURST):
        addresses = [message(number % size, number) for number in range(start, start + BURST)]
        frames = [content(1, key, BODY, exchange="x", headers=headers or None) for key, headers in addresses]
        yield [b"".join(frames)], BURST


def reject(client: Client, size: int) -> Rounds:
    """A consumer rejects the messages of a backlog one by one. All have headers of their own."""
    arguments: dict[str, Any] = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    client.send(1, methods.QueueDeclare(queue="dead", durable=True))
    client.send(1, methods.QueueDeclare(queue="q", durable=True, arguments=arguments))
    client.write(b"".join([content(1, "q", BODY, headers={"id": number}) for number in range(size)]))
    client.send(1, methods.BasicQos(prefetch_count=BURST), methods.BasicConsume(queue="q"))
    for start in range(1, ROUNDS * BURST, BURST):
        rejects = [methods.BasicReject(tag, requeue=False) for tag in range(start, start + BURST)]
        yield [b"".join([method_frame(1, each) for each in rejects])], BURST


def fan_out(arguments: dict[str, Any], client: Client, size: int) -> Rounds:
    """Single messages go to `size` queues, and each delivery is acknowledged."""
    for queue in [f"q{number}" for number in range(size)]:
        declare = methods.QueueDeclare(queue=queue, durable=True, arguments=arguments)
        client.send(1, declare, methods.QueueBind(queue=queue, exchange="amq.fanout"))
        client.send(1, methods.BasicConsume(queue=queue))
    for number in range(1, ROUNDS + 1):
        ack = method_frame(1, methods.BasicAck(number * size, multiple=True))
        yield [content(1, "", BODY, exchange="amq.fanout"), ack], size


def work(arguments: dict[str, Any], client: Client, size: int) -> Rounds:
    """Single messages go to a queue with `size` consumers. Each of these holds one, and the oldest is acknowledged."""
    client.send(1, methods.QueueDeclare(queue="q", durable=True, arguments=arguments))
    client.send(1, methods.BasicQos(prefetch_count=2), *[methods.BasicConsume(queue="q")] * size)
    client.write(content(1, "q", BODY) * size)
    count = 20
    for start in range(1, ROUNDS * count, count):
        acks = [method_frame(1, methods.BasicAck(tag)) for tag in range(start, start + count)]
        yield [data for ack in acks for data in (content(1, "q", BODY), ack)], count


def _digits(number: int) -> dict[str, Any]:
    return {"a": number % 10, "b": number // 10 % 10, "c": number // 100}


ROWS: dict[str, tuple[Callable[[Client, int], Rounds], int]] = {
    "topic": (partial(route, "topic", lambda n: (f"a.{n}.*", {}), lambda n, own: (f"a.{n}.{own}", {})), 100),
    "consistent-hash": (
        partial(
            route, "x-consistent-hash", lambda n: (f"{1 + n // QUEUES}", {}), lambda _, own: (f"{own}", {})
        ),
        100,
    ),
    "modulus-hash": (
        partial(route, "x-modulus-hash", lambda n: (f"{n}", {}), lambda _, own: (f"{own}", {})),
        100,
    ),
    "headers-one": (
        partial(route, "headers", lambda n: ("", {"a": n}), lambda n, own: ("", {"a": n, "id": own})),
        100,
    ),
    "headers-three": (
        partial(route, "headers", lambda n: ("", _digits(n)), lambda n, own: ("", _digits(n) | {"id": own})),
        100,
    ),
    "dead-letters": (reject, 2000),
    "fanout": (partial(fan_out, {}), 20),
    "fanout-timeout": (partial(fan_out, TIMEOUT), 20),
    "workers": (partial(work, {}), 100),
    "workers-timeout": (partial(work, TIMEOUT), 100),
}
"""Each with its usual size."""


def measure(row: Callable[[Client, int], Rounds], size: int) -> float:
    """Microseconds a message in the best round."""
    broker = DiscardingLoopback()
    client = broker.connect().login().open()
    costs = []
    for writes, count in row(client, size):
        assert not any(isinstance(each, methods.ChannelClose) for each in client.take_methods())
        broker.is_deaf = True
        began = time.process_time()
        for data in writes:
            client.write(data)
        costs.append((time.process_time() - began) / count * 1e6)
    return min(costs)


def main() -> None:
    """One line for each row."""
    print(f"{'feature':<16} {'size':>6} {'usual':>9} {'ten times':>9}   (us a message)")
    for name in sys.argv[1:] or ROWS:
        row, size = ROWS[name]
        print(f"{name:<16} {size:>6} {measure(row, size):>9.1f} {measure(row, 10 * size):>9.1f}")


if __name__ == "__main__":
    main()
