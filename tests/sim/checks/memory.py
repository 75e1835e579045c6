"""Now and then, the real objects of a node are weighed. They must not outweigh what the node counts (ADR 81).

Each object is compared with the nearest count that must cover it: that of one table of a queue, of one queue, of one
other `SelfSizing`, or else of the whole node. So a generous count elsewhere cannot hide what is forgotten.
The weighing only reads, and draws no random number, so a seed runs the same with it and without it.
"""

import sys
from collections import deque
from collections.abc import Iterable, Iterator
from enum import Enum
from functools import cache
from gc import get_referents
from types import CodeType, FrameType, FunctionType, ModuleType, TracebackType
from typing import Any

from node.broker.metadata.state.context import MetadataContext, MetadataPart
from node.broker.queues.commands.costs import spare_bytes
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.sizes import count_queue_memory
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams.kind import stream_of
from node.control.memory_survey import Survey
from node.core import NodeCore
from node.sizes import Holder, Sizes
from tests.sim.checks.history import Violation

STEPS_MIN = 500
STEPS_PER_OBJECT = 0.5
"""Between two weighings, for each object of the last one. That keeps their share of a run's time the same."""
TOLERANCE = 1.1
"""Counts are usual sizes and samples: a number below 257 takes no memory, and an odd message may be a large one."""
TABLE_SLACK_BYTES = 256
SLACK_BYTES = 2 << 10
"""A table keeps its slots when its items go."""

_PRODUCT = ("node.", "cluster.")
_CODE = (type, ModuleType, CodeType, FrameType, TracebackType, Enum, bool, type(None))


class Weighings:
    """Weighs the nodes of a run in turn."""

    def __init__(self) -> None:
        self.count = 0
        self.due_step = STEPS_MIN

    def weigh_next(self, step: int, cores: list[NodeCore]) -> None:
        if cores:
            self.count += 1
            objects = check_memory(cores[self.count % len(cores)])
            self.due_step = step + max(STEPS_MIN, int(objects * STEPS_PER_OBJECT))


def check_memory(core: NodeCore) -> int:
    """Returns the number of the node's objects."""
    scale = Scale()
    real_bytes = counted_bytes = 0
    for what, real, counted, slack_bytes in _compared_alone(core, scale):
        _require(core, what, real, counted, slack_bytes)
        real_bytes, counted_bytes = real_bytes + real, counted_bytes + counted
    whole = Survey(core, core.frontend.sessions()).finish().by_holder.total()
    _require(core, "the other state", scale.weigh([core]), whole - counted_bytes, SLACK_BYTES)
    for machine in core.queues.values():
        needed = sum([spare_bytes(queue.settings) for queue in machine._engine.queues.values()])
        if machine.spare_bytes != needed:
            text = f"a shard on n{core.node_id} keeps {machine.spare_bytes} bytes free, and its queues need {needed}"
            raise Violation("uncounted memory", text)
    return len(scale.seen)


def _require(core: NodeCore, what: str, real: int, counted: int, slack_bytes: int) -> None:
    if real > counted * TOLERANCE + slack_bytes:
        raise Violation(
            "uncounted memory", f"{what} on n{core.node_id}: {real} bytes, and {counted} are counted"
        )


def _compared_alone(core: NodeCore, scale: Scale) -> Iterator[tuple[str, int, int, int]]:
    """What has a count of its own, each with its real bytes, its counted bytes, and their slack."""
    sizes = Sizes()
    for machine in core.queues.values():
        pool = machine._engine.id_pool
        yield "pooled ids", scale.weigh([pool]), _counted([pool]), SLACK_BYTES
        for queue in machine._engine.stored.values():
            sizes.by_holder.clear()
            count_queue_memory(queue, sizes)
            id_limits = queue.dedup_window.limits  # they stay when the ids go, so they count as the queue's
            for holder, tables in _tables_of(queue).items():
                empty_bytes = sum([_empty_bytes(type(table)) for table in tables])
                real_bytes = scale.weigh(tables, without=[id_limits]) - empty_bytes
                yield (
                    f"{holder} of queue {queue.uid}",
                    real_bytes,
                    sizes.by_holder.pop(holder, 0),
                    TABLE_SLACK_BYTES,
                )
            real_bytes = scale.weigh([queue, id_limits], without=[queue.observer]) + _empty_tables_bytes(
                queue
            )
            yield f"queue {queue.uid}", real_bytes, sizes.by_holder.total(), SLACK_BYTES
        mqtt = machine.state_of(MqttState)
        for name, state in (("MQTT sessions", mqtt.sessions), ("retained messages", mqtt.retained)):
            yield name, scale.weigh([state]), _counted([state]), SLACK_BYTES
    parts: list[MetadataContext | MetadataPart] = [core.metadata._context, *core.metadata._parts]
    listeners = [each.__self__ for each in core.metadata.topology.on_opening]  # they belong to the sessions
    yield "the metadata", scale.weigh(parts, without=listeners), _counted(parts), SLACK_BYTES


def _tables_of(queue: Queue) -> dict[Holder, list[object]]:
    """The holders that an operator empties one by one."""
    tables: dict[Holder, list[object]] = {Holder.DEDUP_IDS: [queue.dedup_window]}
    if (stream := stream_of(queue)) is not None:
        tables[Holder.STORED_OFFSETS] = [stream.offsets]
        tables[Holder.PUBLISHER_NAMES] = [stream.publishing_ids, stream.publishers_by_age]
    return tables


def _empty_tables_bytes(queue: Queue) -> int:
    return sum([_empty_bytes(type(table)) for tables in _tables_of(queue).values() for table in tables])


@cache
def _empty_bytes(kind: type) -> int:
    return Scale().weigh([kind()])


def _counted(states: list[Any]) -> int:
    return Survey(states).finish().by_holder.total()


class Scale:
    """Weighs each object once, with no samples, and asks none for its size. The simulator's own are left out."""

    def __init__(self) -> None:
        self.seen: set[int] = set()

    def weigh(self, roots: Iterable[object], without: Iterable[object] = ()) -> int:
        """The bytes of these objects and of all that they refer to, as far as they were not weighed before."""
        seen, shared, size_bytes = self.seen, _constants(), 0
        passed = set(map(id, without))
        level = list(roots)
        while level:
            new = dict(zip(map(id, level), level, strict=True))
            ids = set(new) - seen - shared - passed
            seen |= ids
            owners, level = [], []
            for each in map(new.__getitem__, ids):
                if (kind := _kind_of(type(each))) is None:
                    continue
                if kind is FunctionType:
                    if not (each.__module__ or "").startswith(_PRODUCT):
                        continue
                    level += each.__closure__ or ()
                elif kind is not bytes:
                    owners.append(each)
                    if kind is dict:
                        level += each  # the collector does not report keys that are texts
                size_bytes += sys.getsizeof(each)
            level += get_referents(*owners)
        return size_bytes


@cache
def _kind_of(kind: type) -> type | None:
    """None: it is code, or the simulator's. `bytes`: it refers to nothing of the node."""
    modules = [base.__module__ for base in kind.__mro__]
    is_own = any(module.startswith(_PRODUCT) for module in modules)
    if issubclass(kind, _CODE) or (kind.__module__.startswith("tests.") and not is_own):
        return None
    if kind is FunctionType:
        return kind
    if issubclass(kind, (str, bytes, int)) or (kind.__module__ in ("random", "re") and not is_own):
        return bytes
    return dict if issubclass(kind, dict) else object


@cache
def _constants() -> frozenset[int]:
    """What all nodes share: small numbers, the values of the product's modules, and the names in their classes."""
    modules = [module for name, module in sys.modules.items() if name.startswith(_PRODUCT)]
    values = [value for module in modules for value in vars(module).values()]
    values += [name for value in values if isinstance(value, type) for name in vars(value)]
    _KEPT.extend(values)
    return frozenset(map(id, [*range(-5, 257), b"", "", (), *values]))


_KEPT: deque[object] = deque()
"""An id is unique only while its object lives, and a run may replace a constant."""
