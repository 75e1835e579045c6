"""Names what takes a node's disk although it waits for no consumer, each with the command that frees it."""

import heapq
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from node.broker.metadata.records import QueueRecord
from node.broker.queues.levels import read_queue_counts
from node.broker.queues.machine import QueueMachine
from node.command_line import warren_command
from node.management.finding import Text, join_with_commas, mention
from node.management.view.node import NodeView

LISTED_QUEUES_MAX: Final = 3
"""Queues of each kind."""
REFRESH_MS: Final = 2_000
"""The search passes all queues of the node, and each request for the alarms asks for its result."""


class _UsageKind(NamedTuple):
    """Messages that neither consuming frees, nor purging a queue."""

    title: str
    command: Callable[..., str]
    measure: Callable[[QueueMachine, int], int]
    unit: str = "messages"


def _retained_acked_count(machine: QueueMachine, uid: int) -> int:
    history = machine.history_summary(uid)
    return history.messages if history is not None else 0


def _stream_mib(machine: QueueMachine, uid: int) -> int:
    stream = machine.stream(uid)
    return (stream.history.size_bytes + stream.history.head_bytes) >> 20 if stream is not None else 0


def _delayed_count(machine: QueueMachine, uid: int) -> int:
    return machine.waiting(uid)[0] if machine.stream(uid) is None else 0


_KINDS: Final = (
    _UsageKind(
        "drop the acknowledged messages that queues retain",
        partial(warren_command, "replay --drop"),
        _retained_acked_count,
    ),
    _UsageKind(
        "empty streams", partial(warren_command, "streams truncate --before-offset next"), _stream_mib, "MiB"
    ),
    _UsageKind(
        "remove delayed messages", partial(warren_command, "remove --state delayed --all"), _delayed_count
    ),
)


class DiskAdvice:
    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._text = Text()
        self._refresh_due_ms = 0

    def text(self) -> Text:
        """It continues the remedy of the disk alarm. Empty: this node stores no such messages."""
        if (now_ms := self._view.now_ms()) >= self._refresh_due_ms:
            machines = self._view.shards.values()
            queues = [
                (each, uid)
                for each in machines
                for _, uids in read_queue_counts(each)
                for uid in uids
                if each.has_queue(uid)
            ]
            self._text = sum([self._advise(kind, queues) for kind in _KINDS], Text())
            self._refresh_due_ms = now_ms + REFRESH_MS
        return self._text

    def _advise(self, kind: _UsageKind, queues: list[tuple[QueueMachine, int]]) -> Text:
        found = [(amount, uid) for machine, uid in queues if (amount := kind.measure(machine, uid))]
        named = [
            _mention_command(kind.command(record.name, vhost=record.vhost), record)
            + f" ({amount:,} {kind.unit})"
            for amount, uid in heapq.nlargest(LISTED_QUEUES_MAX, found)
            if (record := self._view.metadata.topology.queue_by_uid(uid)) is not None
        ]
        others = f", and {len(found) - LISTED_QUEUES_MAX} more" if len(found) > LISTED_QUEUES_MAX else ""
        return f"; or {kind.title}: " + join_with_commas(named) + others if named else Text()


def _mention_command(line: str, record: QueueRecord) -> Text:
    phrase = f"`{line}`" if line else f"queue {record.name!r} of vhost {record.vhost!r}"
    return mention("queue", phrase, vhost=record.vhost, name=record.name)
