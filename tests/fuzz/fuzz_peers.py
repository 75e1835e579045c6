"""Fuzz: nothing that a peer says ends a node.

Whole nodes serve clients in a simulated cluster, and all that they say to each other travels as bytes. What node 2 says
to node 1 is sometimes changed on the way: numbers, bytes, the order of items, or a frame is repeated. A node may
refuse it and end the link; whatever else it raises, then or later, is a fault. What the others make of a node that was
lied to is checked as well.

`python -m tests.fuzz.fuzz_peers -max_total_time=60` tries new seeds for a minute; `-seed=7` runs one again.
`test_fuzz_peers.py` runs some of these each time.
"""

import random
import sys
import time
from collections import Counter
from typing import Any

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from cluster.replication.envelope import Envelope, PeerProtocolError
from cluster.transport.codec import from_bytes, to_bytes
from cluster.wire import peer_pb2 as pb
from node.core import NodeCore
from node.errors import AmqpError
from node.protocols.amqp091.wire.methods import BasicDeliver
from node.session.frontend import Frontend
from tests.amqp_client import Received
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.limits import Limits
from tests.sim.world import SimNode, World

LIAR, VICTIM = 2, 1
POOL_MAX = 200
"""Frames that may be said again."""
INTEGERS = (0, 1, 2, 3, 4, 7, 1 << 16, (1 << 16) + 1, (1 << 16) + 2, (1 << 31) - 1, 1 << 31, (1 << 32) - 1)
LARGE = (1 << 32, (1 << 62) - 1, 1 << 62, (1 << 63) - 1, 1 << 63, (1 << 64) - 1)
TOPS = {FieldDescriptor.TYPE_UINT32: (1 << 32) - 1, FieldDescriptor.TYPE_ENUM: (1 << 31) - 1}
"""The largest values of the types that are smaller than a u64."""


class FrameMutator:
    """Changes frames, by a seed."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self._pool: list[bytes] = []

    def frame(self, raw: bytes) -> bytes:
        """What is said instead of this."""
        rng = self.rng
        if len(self._pool) < POOL_MAX:
            self._pool.append(raw)
        else:
            self._pool[rng.randrange(POOL_MAX)] = raw
        if rng.random() < 0.1:
            raw = rng.choice(self._pool)
        if rng.random() < 0.1:
            return self._bytes(raw)
        frame = pb.Frame.FromString(raw)
        for _ in range(rng.choice((1, 1, 1, 2, 5))):
            self._message(frame)
        return frame.SerializeToString()

    def _message(self, frame: Message) -> None:
        """Change one field of the frame or of something in it."""
        places = [(message, field) for message in _all_in(frame) for field in message.DESCRIPTOR.fields]
        # What is there is more telling than what could be.
        present = [(message, field) for message, field in places if _is_set(message, field)]
        message, field = self.rng.choice(present if present and self.rng.random() < 0.8 else places)
        if _is_repeated(message, field):
            self._items(getattr(message, field.name), field)
        elif field.type == FieldDescriptor.TYPE_MESSAGE:
            if self.rng.random() < 0.5:
                message.ClearField(field.name)
            else:
                getattr(message, field.name).SetInParent()
        else:
            setattr(message, field.name, self._value(getattr(message, field.name), field))

    def _items(self, items: Any, field: FieldDescriptor) -> None:
        rng = self.rng
        if field.type == FieldDescriptor.TYPE_MESSAGE:
            if not items or rng.random() < 0.2:
                items.add()
            elif rng.random() < 0.5:
                del items[rng.randrange(len(items))]
            else:
                items.append(rng.choice(items))
        elif not items:
            items.append(self._value(b"" if field.type == FieldDescriptor.TYPE_BYTES else 0, field))
        elif rng.random() < 0.8:
            at = rng.randrange(len(items))
            items[at] = self._value(items[at], field)
        else:
            del items[rng.randrange(len(items))]

    def _value(self, value: Any, field: FieldDescriptor) -> Any:
        if isinstance(value, bytes):
            return self._bytes(value)
        if isinstance(value, str):
            return value + "x"
        if field.type == FieldDescriptor.TYPE_BOOL:
            return not value
        top = TOPS.get(field.type, (1 << 64) - 1)
        near = value + self.rng.choice((-2, -1, 1, 2, 10))
        return min(max(0, self.rng.choice((near, near, *INTEGERS, *LARGE))), top)

    def _bytes(self, data: bytes) -> bytes:
        rng = self.rng
        if not data or rng.random() < 0.1:
            return rng.randbytes(rng.randrange(40))
        if rng.random() < 0.2:
            return data[: rng.randrange(len(data))]
        changed = bytearray(data)
        for _ in range(rng.choice((1, 1, 2, 8))):
            # Heads come first, and say more than bodies.
            at = rng.randrange(min(len(changed), rng.choice((32, 64, len(changed)))))
            changed[at] = rng.choice((0, 1, 127, 128, 255, changed[at] ^ 1 << rng.randrange(8)))
        return bytes(changed)


def _all_in(message: Message) -> list[Message]:
    found = [message]
    for field, value in message.ListFields():
        if field.type == FieldDescriptor.TYPE_MESSAGE:
            for each in value if _is_repeated(message, field) else [value]:
                found += _all_in(each)
    return found


def _is_repeated(message: Message, field: FieldDescriptor) -> bool:
    """By its value: how a field says it of itself differs between releases of protobuf."""
    return hasattr(getattr(message, field.name), "extend")


def _is_set(message: Message, field: FieldDescriptor) -> bool:
    return any(each.name == field.name for each, _ in message.ListFields())


class WireReceiver:
    """A node as the world drives it; what comes to it goes through bytes, and a peer that talks nonsense is cut off."""

    def __init__(self, cluster: LyingCluster, node: int, core: NodeCore) -> None:
        self._cluster = cluster
        self._node = node
        self._core = core

    def __getattr__(self, name: str) -> Any:
        return getattr(self._core, name)

    def receive(self, envelope: Envelope) -> None:
        """Receive the envelope, or its mutation."""
        cluster, sender = self._cluster, envelope.sender
        raw = to_bytes(envelope)
        is_lie = (sender, self._node) == (LIAR, VICTIM) and cluster.random_below.rng.random() < cluster.lies
        if is_lie:
            raw = cluster.random_below.frame(raw)
        try:
            self._core.receive(from_bytes(raw, sender=sender, boot=envelope.boot, receiver=self._node))
        except PeerProtocolError as error:
            cluster.counts["refused", is_lie, " ".join(str(error).split()[:3])] += 1
            cluster.world.break_link(sender, self._node)
        except ValueError:
            assert is_lie, "a node says what has no form"
            cluster.counts["malformed", is_lie, ""] += 1
            cluster.world.break_link(sender, self._node)
        else:
            cluster.counts["taken", is_lie, ""] += 1


class LyingCluster(SimCluster):
    """Three nodes, of which one is lied to.

    Attributes:
        lies: the share of what the liar says.
        counts: what became of all that was said.
    """

    def __init__(self, seed: int, limits: Limits) -> None:
        self.random_below = FrameMutator(random.Random(seed))
        self.lies = 0.0
        self.counts: Counter[tuple[str, bool, str]] = Counter()
        super().__init__(seed, nodes=3, shards=1, limits=limits)

    def _start(self, world: World, sim: SimNode) -> NodeCore:
        core = super()._start(world, sim)
        # A lie about the past is no fault of the node that believes it.
        core.frontend.__class__ = Frontend
        return WireReceiver(self, sim.id, core)  # type: ignore[return-value]  # it stands in for the core


class Client(SimClient):
    """What a leader says that a message holds is believed: a client may get what is none, and leaves."""

    def received(self, data: bytes) -> None:
        """Bytes of the node came."""
        try:
            super().received(data)
        except AssertionError, AmqpError:
            self.drop()


class User:
    """A client of one node that publishes to all queues and consumes its own, and comes back when it is cut off."""

    def __init__(self, cluster: LyingCluster, node: int) -> None:
        self._cluster = cluster
        self._node = node
        self._steps = 0
        self._client: SimClient | None = None

    def act(self) -> None:
        """Take one step."""
        if self._client is None or not self._client.is_open:
            self._client, self._steps = Client(self._cluster, self._node), 0
            return
        self._steps += 1
        amqp = self._client.amqp
        if self._steps == 5:
            amqp.open_channel(1)
        elif self._steps == 10:
            amqp.declare(1, f"q{self._node}", durable=True)
            amqp.declare(1, f"x{self._node}", exclusive=True)
            amqp.confirm_select(1)
            amqp.qos(1, 3)
            amqp.consume(1, f"q{self._node}")
        elif self._steps > 15:
            for node in (1, 2, 3):
                amqp.publish(1, "", f"{'qx'[self._steps % 2]}{node}", b"message" * (self._steps % 5))
            received = [event.method for event in self._client.events if isinstance(event, Received)]
            if received and isinstance(received[-1], BasicDeliver):
                amqp.ack(1, received[-1].delivery_tag, multiple=True)
            self._client.events.clear()
        if self._steps == 200:
            amqp.close()
        self._client.flush()


def one_seed(seed: int, said: int = 400) -> Counter[tuple[str, bool, str]]:
    """Run a cluster until so many envelopes were said to the victim; returns what became of them."""
    limits = Limits.drawn(random.Random(seed)) if seed % 2 else Limits()
    with limits.applied():
        cluster = LyingCluster(seed, limits)
        users = [User(cluster, node) for node in (1, 2, 3)]
        for step in range(said):
            for user in users:
                user.act()
            cluster.world.run(until_ms=cluster.world.now_ms + 20)
            cluster.lies = 0.1 if step > 50 else 0.0
    return cluster.counts


def main() -> int:
    """Try seeds until the time is over; returns 1 where one ended a node."""
    options = dict(argument.lstrip("-").partition("=")[::2] for argument in sys.argv[1:])
    if "seed" in options:
        print(one_seed(int(options["seed"])))
        return 0
    end, counts = time.monotonic() + int(options.get("max_total_time", 60)), Counter[tuple[str, bool, str]]()
    seed = int(options.get("first", time.time_ns() // 1_000_000))
    while time.monotonic() < end:
        try:
            counts += one_seed(seed)
        except Exception:
            print(f"a node ended: python -m tests.fuzz.fuzz_peers -seed={seed}", file=sys.stderr)
            raise
        seed += 1
    for what, count in sorted(counts.items()):
        print(count, *what)
    return 0


if __name__ == "__main__":
    sys.exit(main())
