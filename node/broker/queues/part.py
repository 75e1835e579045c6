"""What the queue machine asks of each part of a shard. `parts.PARTS` lists them."""

from collections.abc import Callable, Iterator, Mapping
from typing import ClassVar

from cluster.replication.state_machine import ApplyContext, Row
from cluster.replication.steps import Steps
from cluster.replication.version import FIRST
from node.broker.queues.absence import Outage
from node.broker.queues.commands.publishing import RecordFinder
from node.broker.queues.engine import Engine
from node.broker.queues.state.queue import TIME_MAX
from node.sizes import SelfSizing

Handler = Callable[[ApplyContext, bytes, int, int], Steps[None] | None]
"""Applies a command. It gets the entry's data, and the start and end of the command's body in it.
If that may take long, it returns the steps that are left. Between them, each single queue is whole."""
StoredRows = list[tuple[bytes, bytes]]


class ShardPart(SelfSizing):
    """State of a shard with its own commands and rows. A part counts its memory, and overrides what else it needs.

    All parts work on one `Engine`, which has the queues and the effects of the present entry. What the machine must
    know after each entry is in attributes, so a part that is not used costs no call.

    Attributes:
        state: for queries; see `QueueMachine.state_of`.
        due_ts: when `fire_timers` has work. It may be too early.
        is_unfinished: one entry had no time for all that was due, so the leader must propose another.
        has_leader_tasks: that is so, or the part has other work for the leader.
        is_serving: a client of this node has state in the part.
        awaits_clients: it may have a timer of its own that `skip_outage` would move.
    """

    SINCE: ClassVar[int] = FIRST
    """Before this version, the part has no rows and its commands are ignored."""
    KEY_PREFIXES: ClassVar[bytes]
    """Each key of its rows begins with one of these bytes."""
    RECORD_FINDERS: ClassVar[Mapping[int, RecordFinder]] = {}
    """For those of its commands that carry messages; see `are_valid`."""

    due_ts = TIME_MAX
    is_unfinished = has_leader_tasks = is_serving = awaits_clients = False
    state: object

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    def handlers(self) -> Mapping[int, Handler]:
        """By the kind of their command."""
        raise NotImplementedError

    def take_rows(self, version: int, *, full: bool) -> list[Row]:
        """Return the rows that changed since the last call, or all rows if `full`."""
        raise NotImplementedError

    def all_rows_by_step(self, version: int) -> Iterator[list[Row]]:
        """See `StateMachine.all_rows_by_step`. A part that can have many rows overrides it."""
        yield self.take_rows(version, full=True)

    def take_early_rows(self, _version: int) -> list[Row]:
        """See `StateMachine.take_early_rows`."""
        return []

    def row_collector(self, stored: StoredRows) -> Callable[[tuple[bytes, bytes]], None]:
        """What takes each row for the next `restore` as it is read. It puts those that must wait into `stored`.

        Many rows that wait leave gaps in the heap, which the process keeps. So a part may decode them at once.
        """
        return stored.append

    def restore(self, version: int, rows: StoredRows) -> Steps[None] | None:
        """Replace the state by that of `rows`, which are in no order. It may empty the list. Raises ValueError."""
        raise NotImplementedError

    def checksums(self, _start: int, _size: int) -> tuple[dict[int, int], int]:
        """See `StateMachine.checksums`. The entities of a part are above those of the parts before it."""
        return {}, 0

    def fire_timers(self, _now: int) -> Steps[None]:
        """Do what is due, before the commands of an entry."""
        yield from ()

    def origin_gone(self, _node: int, _now: int) -> Steps[None]:
        """End all that the clients of a node have here, because its process has ended."""
        yield from ()

    def skip_outage(self, _outage: Outage) -> Steps[None]:
        """Move the timers that measure a client's absence by the length of an outage."""
        yield from ()

    def rolled_back(self, now: int) -> None:
        """The log has lost committed entries. Neither trust nor reuse a number that a client may have from them."""

    def drop_sources(self) -> None:
        """Forget which numbered messages have arrived: a recovery makes their sources use numbers again."""
