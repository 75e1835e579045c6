"""Messages of a burst that go the same way, and the enqueue commands that they become.

Routing ignores a message's priority and times. They are read when the bundle is complete. What differs from message to
message travels as a column of the command. Only priorities divide a bundle, because a queue keeps them apart anyway.
"""

from collections.abc import Sequence
from functools import cache
from itertools import groupby
from typing import NamedTuple

from node.broker.queues import commands
from node.broker.queues.ordering.keys import read_keys
from node.message import codec
from node.session.publishing.route_cache import NO_OPTIONS, RoutePlan, costs_by_settings


class HeaderOptions(NamedTuple):
    """What the headers of one message ask of its queues; see `MessageOptions`.

    Of a message with an id, `with_digests` makes the `digests`, by which queues know it.
    """

    dedup_id: bytes = b""
    delay_ms: int = 0
    deliver_at_ms: int = 0
    digests: bytes = b""


NO_HEADER_OPTIONS = HeaderOptions()


class Bundle:
    """Messages of a burst that have the same plan.

    Attributes:
        header_options: by position, for the messages that have any.
        options: of the command. Those of the plan, until `divide` has added the messages' own.
        positions: in the bundle of which this is a part.
        trace_flags: by position, for the messages that are traced.
    """

    __slots__ = (
        "count",
        "header_options",
        "options",
        "packed",
        "packed_bytes",
        "plan",
        "positions",
        "trace_flags",
    )

    positions: Sequence[int]

    def __init__(self, plan: RoutePlan) -> None:
        self.plan = plan
        self.options = plan.options
        self.header_options: dict[int, HeaderOptions] = {}
        self.trace_flags: commands.TraceFlags | None = None
        self.count = 0
        self.packed: list[bytes] = []
        self.packed_bytes = 0

    @property
    def cost_bytes(self) -> int:
        """Once it is divided; see `RoutePlan.cost_bytes`."""
        return self.plan.cost_bytes(self.count, has_columns=self._has_columns)

    @property
    def _has_columns(self) -> bool:
        return self.options is not None and bool(self.options.dedup_ids or self.options.columns)

    def inspect_cost_bytes(self) -> int:
        """A closer bound than `cost_bytes`, for which it reads each message: equal neighbours stay one run."""
        if self.count == 1 or self._has_columns or not self.plan.split_bytes:
            return self.cost_bytes
        data = b"".join(commands.enqueue(0, self.plan.targets[0], self.count, self.packed))
        sizes = codec.body_sizes(b"".join(self.packed), 0, self.count)

        @cache
        def run_count(key_by: str, counts_bytes: bool) -> int:
            keys = read_keys(key_by, data, 0, 0, self.count) if key_by else [b""] * self.count
            return sum(1 for _ in groupby(zip(keys, sizes, strict=True) if counts_bytes else keys))

        return sum(
            size_bytes * (self.count if each.is_unique else run_count(each.key_by, each.counts_bytes))
            for each, size_bytes in costs_by_settings(self.plan.records)
        )

    def command(self, request_id: int, position: int) -> commands.Parts:
        """The enqueue command for the group at this position of the plan, behind its trace flags."""
        target = self.plan.targets[position]
        if self.options is None:
            parts = commands.enqueue(request_id, target, self.count, self.packed)
        else:
            parts = commands.enqueue_with(request_id, target, self.count, self.packed, self.options)
        return commands.trace(self.trace_flags) + parts if self.trace_flags else parts

    def divide(self, priorities: Sequence[int], ttls_ms: Sequence[int]) -> list[Bundle]:
        """Return the parts that are one command each, with their options. The columns: `codec.option_columns`."""
        columns: list[Sequence[int]] = [ttls_ms, (), ()]
        dedup_ids: Sequence[bytes] = ()
        if self.header_options:
            each = [self.header_options.get(position, NO_HEADER_OPTIONS) for position in range(self.count)]
            _, columns[1], columns[2], dedup_ids = zip(*each, strict=True)
        parts = self._positions_by_command(priorities) if priorities and self.count > 1 else ()
        if len(parts) <= 1:
            self._set_options(priorities[0] if priorities else 0, dedup_ids, columns)
            return [self]
        records, bundles = codec.split(self.packed), []
        for positions in parts:
            part = Bundle(self.plan)
            part.positions, part.count = positions, len(positions)
            part.packed = [b"".join([records[at] for at in positions])]
            part.packed_bytes = len(part.packed[0])
            if self.trace_flags:
                part.trace_flags = {
                    new: self.trace_flags[at] for new, at in enumerate(positions) if at in self.trace_flags
                }
            if self.options is not None and self.options.source_uid:
                part.options = self.options._replace(source_seq=self.options.source_seq + positions[0])
            part._set_options(
                priorities[positions[0]],
                [dedup_ids[at] for at in positions] if dedup_ids else (),
                [[column[at] for at in positions] if column else () for column in columns],
            )
            bundles.append(part)
        return bundles

    def _positions_by_command(self, priorities: Sequence[int]) -> Sequence[Sequence[int]]:
        """The messages of each command, in the order of their first."""
        priority_at = priorities.__getitem__
        is_numbered = self.options is not None and self.options.source_uid  # a command has no gaps then
        order: Sequence[int] = range(self.count)
        if self.plan.may_sort_by_priority and not is_numbered:
            order = sorted(order, key=priority_at)
        return sorted([list(same) for _, same in groupby(order, priority_at)])

    def _set_options(self, priority: int, dedup_ids: Sequence[bytes], columns: list[Sequence[int]]) -> None:
        times_ms = [-1, 0, 0]
        differing: list[Sequence[int]] = []
        for field, column in enumerate(columns):
            if column and column.count(column[0]) == self.count:
                times_ms[field] = column[0]
            elif column:
                differing = differing or [(), (), ()]
                differing[field] = column
        shared = self.options or NO_OPTIONS
        ids = tuple(dedup_ids) if dedup_ids and any(dedup_ids) else ()
        options = commands.MessageOptions(
            priority, times_ms[0], times_ms[1], times_ms[2], shared.source_uid, shared.source_low, shared.source_seq,
            ids, shared.bcc, commands.TimeColumns(*differing) if differing else None, shared.named,
            ids != (), shared.move, shared.was_dead_letter,
        )  # fmt: skip
        if options != NO_OPTIONS:
            self.options = options
