"""The interface of a replicated state machine.

To the cluster, commands are bytes that it never decodes. Every member calls `apply` and `origin_gone` in the order
of the log. So a machine must be deterministic: it uses no clock, no randomness, and no order of sets. If it wants
something done outside of itself, it returns an effect.

A group uses the methods that work in steps (steps.py). Between two steps of an entry, others may read the machine, but
nobody changes it or takes rows or checksums. A machine whose work is always short can inherit these methods.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Any, NamedTuple, Protocol

from cluster.replication.steps import Steps

CLUSTER_LOCAL_ROW = b"~"
"""The key of a machine's row that describes only this cluster. A restore or a promotion leaves it out."""


class ApplyContext(NamedTuple):
    """The place of a batch in the log. `apply` takes ids and time from here and from nowhere else.

    Args:
        index: index of the log entry; together with an offset in its data it names a message.
        ts: time of the log in milliseconds since the epoch. It never falls.
        origin: the node that submitted the batch.
        incarnation: the id of the group's; see incarnations.py.
    """

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    ts: int
    origin: int
    incarnation: int = 0


class RemoteReply(NamedTuple):
    """An effect of a transient group's machine for the origin of a batch, if that is another node.

    There it is an effect of the same group, no later than the notice that the batch was carried out.
    """

    data: bytes


class RelayedEffects(NamedTuple):
    """The effects for other nodes, by node. It comes after the local effects of an entry (outbox.py)."""

    by_origin: dict[int, list[Any]]


Row = tuple[bytes, bytes | None]
"""A row of a checkpoint: key and value. The value is None if the row was deleted."""


class LiveEntries:
    """The live entries of a machine at one moment. This base class has none."""

    def prepare(self) -> Iterator[None]:
        """Do in short steps what the first call of another method would do at once."""
        return iter(())

    def indexes(self) -> Iterator[int]:
        """Ascending."""
        return iter(())

    def uses(self) -> Iterator[int]:
        """Numbers whose sum is the number of uses of all entries."""
        return iter(())


class StateMachine(Protocol):
    """A replicated state machine. `apply` is total: no command of a client makes it raise."""

    version: int
    """The version by which the machine behaves. Its group sets it (version.py); without a log it is the newest one."""
    is_save_due: bool
    """Much has changed with hardly any log, as when many timers run out. The group should make a checkpoint soon."""
    is_counting: bool
    """`in live()` may be true of dead entries, and other uses of `live()` are slow. Call `count_more` in each turn."""
    is_retaining: bool = False
    """Most bytes of the last entries will stay for long. It is only a hint for the store, and replicas may differ."""
    relayed: Container[int]
    """The other nodes whose effects the machine must return, as one `RelayedEffects`. Its group maintains this."""

    def blank(self) -> StateMachine:
        """A new machine of the same kind for the same node, without a state."""

    def understands(self, data: bytes, offset: int) -> bool:
        """Whether `apply` knows all commands in `data[offset:]`. This is asked before they get into a log."""

    def apply(self, meta: ApplyContext, data: bytes, offset: int) -> list[Any]:
        """Run the commands in `data[offset:]`. Returns the effects that concern this node."""

    def origin_gone(self, meta: ApplyContext) -> list[Any]:
        """The process that was `meta.origin` has ended, with all its sessions."""

    def apply_in_steps(self, meta: ApplyContext, data: bytes, offset: int) -> Steps[list[Any]]:
        yield from ()
        return self.apply(meta, data, offset)

    def origin_gone_in_steps(self, meta: ApplyContext) -> Steps[list[Any]]:
        yield from ()
        return self.origin_gone(meta)

    def rolled_back(self, now: int) -> None:
        """The log has lost committed entries (rollback.py). `apply` or `origin_gone` follows, for the same entry."""

    def fell_out_of_step(self, _meta: ApplyContext) -> None:
        """Groups may have gone back to different moments, with no recovery to repair that. `rolled_back` follows."""
        return

    def skip_outage(self, _since_ts: int, _now: int) -> Steps[None]:
        """No client could reach the group between these times (outages.py). It has no effects, and fires no timer."""
        yield from ()

    def serves(self) -> bool:
        """Whether a session of this node has state here. Then this node needs to learn of commits at once."""

    def live(self) -> Mapping[int, int]:
        """Every log entry whose data are still needed, by index, with the number of its uses."""

    def live_snapshot(self, after: int = 0) -> LiveEntries:
        """`live()` as of now. It does not change when the machine goes on. Entries up to `after` may be missing."""

    def count_more(self) -> None:
        """Do a short step of the work that `is_counting` stands for. It changes no replicated state."""

    def take_dead(self) -> list[int]:
        """Indexes that left `live()`. If some are kept for the next call, `is_save_due` is true."""

    def checkpoint(self, *, full: bool) -> list[Row]:
        """The rows that changed since the last call (all rows if `full`)."""

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Replace the whole state by the one that the rows describe."""

    def take_early_rows(self) -> list[Row]:
        """Take a step's worth of the changed rows ahead of `checkpoint`. Empty: that is only one step now."""
        return []

    def all_rows_by_step(self) -> Iterator[list[Row]]:
        """A full `checkpoint` in portions, and in no order. It must not be resumed after the state has changed."""
        yield self.checkpoint(full=True)

    def restore_in_steps(self, rows: Iterable[tuple[bytes, bytes]]) -> Steps[None]:
        """Only for a machine that nobody reads meanwhile."""
        yield from ()
        self.restore(rows)

    def adopt(self, loaded: Any) -> None:
        """Replace the whole state, in one step, by that of a restored `blank()`. That is of no use afterwards."""
        self.restore(loaded.checkpoint(full=True))

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        """Compute checksums of a part of the state. All replicas that have applied the same entries get the same ones.

        Args:
            start: where the part begins; 0: with the first entity of the state.
            size: how many entities the part has at most. Each takes some microseconds, however many messages there are.

        Returns:
            The uid of each entity -> its checksum of 32 bits; and where the next part begins, 0: this was the last one.
        """
