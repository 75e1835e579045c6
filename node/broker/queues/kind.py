"""What a queue leaves to its kind. `kinds.kind_for` chooses one: FIFO (fifo/), keyed (ordering/) or stream (streams/).

The `Queue` has the lanes, the consumers, the delayed messages and the outbox. `Engine.follow_up` expires messages,
enforces the limits and releases entries for all kinds.
"""

from abc import abstractmethod
from collections.abc import Iterable, Sequence
from typing import ClassVar

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.effects import PendingSupply, QueueFlow, Rejection
from node.broker.queue_arguments import Settings
from node.broker.queues.commands import MessageOptions, Range
from node.broker.queues.commands.consuming import ReturnAs
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.history import History
from node.broker.queues.state.parked import ParkedRuns
from node.broker.queues.state.rewrite import BackfillStep
from node.broker.queues.state.runs import Run
from node.sizes import Sizes

"""`Queue` and `Engine`, whose modules import this one."""

Ranges = tuple[int, ...]
"""Delivery ids: first, last, first, ..."""
Blocks = dict[tuple[int, int], dict[int, bytes]]
"""The values of rows: by section and priority, then by number."""


class Kind[Q, E]:
    """A kind holds its own state, and overrides what it needs.

    Attributes:
        history: the messages that it keeps although nobody waits for them.
        parked: its own places for ready messages, which stand before the new ones of the lanes.
    """

    __slots__ = ()

    HAS_COMPETING_CONSUMERS: ClassVar[bool] = True
    """A message that one consumer holds is kept from the others."""
    HAS_BUSY_KEYS: ClassVar[bool] = False
    """Such a message also keeps later ones waiting. Only then does `on_released` have work."""

    history: History | None = None
    parked: Sequence[ParkedRuns] = ()

    # --- new messages ---

    def admit(  # noqa: PLR0917 - called per run and queue: no object, no keywords
        self,
        queue: Q,
        run: Run,
        options: MessageOptions | None,
        sizes: list[int],
        engine: E,
        data: bytes,
        *,
        is_warned: bool = True,
    ) -> list[Range]:
        """Take a new run as far as the rules allow, and follow up.

        Args:
            queue: messages that it does not keep are released, or become its dead letters.
            run: is not in the queue yet. Its only trait may be the mean size, which is in `stored_bytes`.
            options: None for plain messages.
            sizes: bytes of the body of each message of the command. It may be empty unless the queue counts them.
            data: of the entry.
            is_warned: False: nothing is rejected for a limit; see `NO_REFUSAL_EXPECTED_BIT`.

        Returns:
            The rejected messages: ranges of their numbers within the command.
        """
        raise NotImplementedError

    def try_deliver_directly(self, queue: Q, engine: E, run: Run) -> bool:
        """Deliver a new run that need not wait. False: nothing has changed; put it into the queue and follow up."""
        return False

    # --- serving ---

    def attach(
        self, queue: Q, consumer: Consumer, start: bytes, engine: E, *, is_pinned: bool
    ) -> Rejection | bytes | None:
        """Prepare a new consumer, and return the reply. `start` is what its command has behind `ATTACH`."""
        return None

    def serve(self, queue: Q, engine: E, *, allow_read_ahead: bool) -> bool:
        """Give messages to consumers, within `Engine.slices_left`. Returns whether `finish` must be called."""
        return False

    def finish(self, queue: Q) -> bool:
        """End a follow-up that has enforced the limits. Returns whether the next entry must serve the queue again."""
        return True

    def is_unfinished(self, queue: Q) -> bool:
        """Whether `serve` has something to do."""
        return False

    def is_starved(self, queue: Q) -> bool:
        """Whether a client waits for messages that only the read-ahead of others has."""
        return False

    def can_get(self, queue: Q, key: ConsumerKey) -> bool:
        """Whether there may be a message for the basic.get of this holder."""
        return False

    def get(
        self, queue: Q, engine: E, holder: Consumer, meta: ApplyContext, *, request_id: int, more: int
    ) -> None:
        """Answer such a basic.get, now or later. It asks for `more` messages as read-ahead."""
        raise NotImplementedError

    def has_more_for(self, queue: Q, consumer: Consumer) -> bool:
        return self.counts(queue)[0] > 0

    @property
    def pending(self) -> PendingSupply:
        """What those messages are to a consumer with credit, once the queue is served."""
        return PendingSupply.HELD

    # --- acks and returns: the caller follows up ---

    def settle(self, queue: Q, engine: E, consumer: Consumer, ranges: Ranges) -> bool:
        """Returns whether a follow-up may have work. It has none if the consumers keep up and nothing is timed."""
        raise NotImplementedError

    def discard(self, queue: Q, engine: E, consumer: Consumer, ranges: Ranges) -> None:
        raise NotImplementedError

    def requeue(
        self, queue: Q, engine: E, consumer: Consumer, ranges: Ranges, how: ReturnAs, *, due_ms: int
    ) -> None:
        """`how` is never `NACKED`. For `due_ms`, see `commands.requeue`."""
        raise NotImplementedError

    def take_back(self, queue: Q, engine: E, runs: list[Run], *, failed: bool) -> None:
        """Take the runs of consumers that have ended."""
        raise NotImplementedError

    def purge(self, queue: Q) -> None:
        raise NotImplementedError

    def purge_before(self, queue: Q, end: int, count_max: int) -> int:
        """Purge the messages that a `PurgeBound` covers. Returns their number."""
        raise NotImplementedError

    def on_released(self, runs: list[Run]) -> None:
        """These runs have left a consumer."""

    def on_retry(self, run: Run) -> None:
        """A returned run waits for its retry."""

    def on_retry_ended(self, run: Run) -> None:
        """It no longer does."""

    def on_ready_again(self, runs: list[Run]) -> None:
        """These runs go back to their lanes."""

    # --- counts ---

    def counts(self, queue: Q) -> tuple[int, int]:
        """The numbers of ready and of unacked messages, as clients see them."""
        return 0, 0

    def reserved_bytes(self, queue: Q) -> int:
        """The memory that its delayed messages will add when they become due. Nothing can refuse that then."""
        return 0

    def flow(self, queue: Q, settled: int) -> QueueFlow | None:
        """None: its backlog is no reason to slow publishers down."""
        return None

    @abstractmethod  # for the type checker: with `ABC`, `isinstance` would be a call on the path of a message
    def count_memory(self, uid: int, sizes: Sizes) -> None:
        """Add its own state. The queue counts `history` and `parked`."""

    @property
    def keeps_messages(self) -> bool:
        """Whether it has state that refers to its shard's log."""
        return self.history is not None and self.history.count > 0

    @property
    def is_merge_due(self) -> bool:
        return False

    @property
    def has_many_names(self) -> bool:
        return False

    # --- time ---

    def next_due(self, queue: Q) -> int:
        """When time will change its own state. 0: never."""
        return 0

    def on_timer(self, queue: Q, now: int) -> None:
        """Called before the follow-up of a timer."""

    @property
    def ignores_early_timers(self) -> bool:
        """Whether a follow-up could change the queue although nothing is due; see `Engine.timers`."""
        return self.history is not None

    # --- changed settings; see `reconfigure` ---

    def follow_settings(self, queue: Q, before: Settings) -> None:
        """Called from `Behaviour.RELEASE_1_0` on."""

    @property
    def is_rekeying(self) -> bool:
        """Whether a backfill must read the keys of the messages."""
        return False

    def rewrite(self, step: BackfillStep) -> None:
        """Apply a step of a backfill to the history."""

    def on_backfilled(self, queue: Q, now: int) -> None:
        """Called after each step."""

    def reindex(self, queue: Q) -> Steps[None]:
        """Build the indexes anew that are missing or mostly stale. That changes no decision."""
        yield from ()

    # --- checksums and rows ---

    def checksum_numbers(self) -> tuple[int, ...]:
        """What a checksum covers of its state, beside the history."""
        return ()

    def history_head(self) -> tuple[tuple[int, int], bytes]:
        """Its part of the first row of the history: the two numbers of `histories.EXTENSION`, and what follows."""
        raise NotImplementedError

    def read_history_head(self, queue: Q, extension: tuple[int, int], rest: bytes) -> None:
        raise NotImplementedError

    def all_rows(self, uid: int) -> dict[bytes, bytes]:
        """Its other rows beside a history."""
        return {}

    def saved_keys(self, uid: int) -> Iterable[bytes]:
        """Of all such rows that the store may have. Call this only when the queue is deleted."""
        return ()

    def take_changed_rows(self, uid: int) -> dict[bytes, bytes | None]:
        """Those that have changed since the last call. None deletes a row."""
        return {}

    def read_row(self, key: bytes, value: bytes) -> None:
        raise ValueError(f"row {key!r} is of another kind of queue")

    def blocks(self, version: int) -> Blocks:
        """Its rows that are saved like the blocks of a lane."""
        return {}

    def restore_blocks(self, queue: Q) -> Steps[None]:
        """Read those from `Queue.saved_blocks`, and build its indexes. The queue has all its other state."""
        yield from ()


class EndedKind[Q, E](Kind[Q, E]):
    """The kind of a queue that has ended."""

    def count_memory(self, uid: int, sizes: Sizes) -> None:
        """It has no state."""
