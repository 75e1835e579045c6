"""What the commands of a shard cost, and which may change places; see `CommandCosts`.

A publish to many queues is wide. It costs their number in work, and that for each message if these have ids or times of
their own. A narrow publish may overtake acks, and publishes to other queues: no protocol orders messages across queues,
which may well be in different shards.

Its cost in memory depends on the settings of the queues, and is charged before it is submitted.
"""

from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum, auto
from itertools import groupby

from node.broker.queue_arguments import Settings
from node.broker.queues.commands.framing import HEAD, U64, CommandKind
from node.broker.queues.commands.publishing import (
    ENQUEUE_HEAD,
    ENQUEUE_KINDS,
    KIND_ENQUEUE,
    KIND_ENQUEUE_WITH,
    OPTIONS_LENGTH,
    OPTIONS_STRUCT,
    UID_BYTES,
)
from node.broker.queues.commands.special_ids import (
    CONDITION_BITS,
    IF_HAS_CONSUMER_BIT,
    IF_SHORT_BIT,
    NO_REFUSAL_EXPECTED_BIT,
)

WIDE_TARGETS_MIN = 32
_ACK_KINDS = (CommandKind.SETTLE, CommandKind.SETTLE_MANY)

RUN_BYTES = 32
"""In each queue of a fanout, which shares the run itself and its x-dedup-id. The following come on top of it."""
_ORDER_KEY_BYTES = 96
_FAIR_KEY_BYTES = 512
_UNIQUE_ID_BYTES = 256
_DEAD_LETTER_BYTES = 160
_LANE_BYTES = 1536
"""A run may be the first of its priority. Most of this is for the rows of the next checkpoint."""
_LANE_SPARE_BYTES = _LANE_BYTES // 2
"""A broadcast may overdraw the room while the checkpoint of the one before it is still to come."""
_QUEUE_BYTES = 3584
_STREAM_BYTES = 2 << 10
_SPARE_BYTES = 1792
_HISTORY_BYTES = 1 << 10
_ID_TABLE_BYTES = 512
"""For the unique ids of a queue, and for the times of its deduplication ids. Each comes with the first id."""
_WAITING_LETTERS_BYTES = 6 << 10
"""The first dead letter that must wait, with the leader's job that watches for its route."""
_FAIR_STATE_BYTES = 7 << 10
_KEYED_STATE_BYTES = 4 << 10
_UNIQUE_STATE_BYTES = 1 << 10
FREE_LANES_MAX = 10
"""So many lanes stay open while they are empty; see `Queue.has_surplus_lanes`."""


class Urgency(IntEnum):
    """How much of the nodes' memory a command of a leader's job may take."""

    DEFERRABLE = auto()  # what is spare, so it causes no alarm
    AWAITED = auto()  # by clients: as much as their publishes may
    ALWAYS = auto()  # it adds nothing, or lets messages leave


def run_bytes(settings: Settings) -> int:
    """The memory that a new run can take in a queue."""
    key_bytes = _FAIR_KEY_BYTES if settings.is_fair else _ORDER_KEY_BYTES if settings.key_by else 0
    pushed_out_bytes = _DEAD_LETTER_BYTES * (settings.is_limited and settings.dead_letters)
    lane_bytes = _LANE_BYTES * _has_lanes(settings)
    return RUN_BYTES + key_bytes + lane_bytes + _UNIQUE_ID_BYTES * settings.is_unique + pushed_out_bytes


def _has_lanes(settings: Settings) -> bool:
    return settings.priority_max > 0 or settings.has_quorum_priorities


def state_bytes(settings: Settings) -> int:
    """What a queue with a message keeps for its settings, through a checkpoint, beyond what a plain one does."""
    unique_bytes = _UNIQUE_STATE_BYTES if settings.is_unique else 0
    if settings.is_fair:
        return _FAIR_STATE_BYTES + unique_bytes
    return (_KEYED_STATE_BYTES if settings.has_keys_or_throttles else 0) + unique_bytes


def spare_bytes(settings: Settings) -> int:
    """What each replica keeps free for a queue: the most that one event makes it build beyond what is charged.

    A queue builds a part only when it needs it. One message, timer or lost node may have all queues do so at once.
    """
    has_history = settings.is_stream or settings.retention_ms > 0
    letters_bytes = _WAITING_LETTERS_BYTES if settings.dead_letters and settings.keeps_dead_letters else 0
    ids_bytes = _ID_TABLE_BYTES * (settings.is_unique + bool(settings.dedup_window))
    parts_bytes = (
        _HISTORY_BYTES * has_history + _LANE_SPARE_BYTES * _has_lanes(settings) + letters_bytes + ids_bytes
    )
    return _SPARE_BYTES + state_bytes(settings) // 3 + parts_bytes


def spare_bytes_of_all(settings: Iterable[Settings]) -> int:
    """The sum of `spare_bytes`. Equal arguments share their settings, so neighbours are counted together."""
    groups = [list(same) for _, same in groupby(settings, key=id)]
    return sum([spare_bytes(same[0]) * len(same) for same in groups])


def creation_bytes(settings: Settings) -> int:
    """What a queue takes once its shard has it, with its `spare_bytes`."""
    return _QUEUE_BYTES + state_bytes(settings) + _STREAM_BYTES * settings.is_stream + spare_bytes(settings)


def splits_runs(settings: Settings) -> bool:
    """Whether each message can cost the queue as much as a run, even without options of its own."""
    return bool(settings.key_by) or settings.is_unique or settings.counts_bytes


class ShardCosts:
    def __init__(self) -> None:
        self.part_bytes_min = ENQUEUE_HEAD.size + UID_BYTES * WIDE_TARGETS_MIN

    def cost(self, parts: Sequence[bytes]) -> int:
        cost = 0
        for head in _command_heads(parts):
            if head[0] in ENQUEUE_KINDS:
                kind, _, _, messages, queues = ENQUEUE_HEAD.unpack_from(head)
                if queues >= WIDE_TARGETS_MIN:
                    cost += queues * (messages if kind != KIND_ENQUEUE and _has_columns(head, queues) else 1)
        return cost

    def overtakers(self, previous: Sequence[bytes], held: Iterable[Sequence[bytes]]) -> Iterator[int]:
        if any(head[0] in ENQUEUE_KINDS for head in _command_heads(previous)) and not _is_publish_with_reply(
            previous
        ):
            return
        passed: set[bytes] = set()  # the targets of the publishes that stay
        for position, parts in enumerate(held):
            if all(head[0] in _ACK_KINDS for head in _command_heads(parts)):
                continue
            if not _is_publish_with_reply(parts):
                return
            targets = [_targets(head) for head in _command_heads(parts)]
            if self.cost(parts) or _may_overlap(b"".join(targets), passed):
                passed.update(targets)
            else:
                yield position


def _command_heads(parts: Sequence[bytes]) -> Iterator[bytes]:
    """The first part of each command. If one does not begin with a part, the last result is of no kind."""
    left = 0
    for part in parts:
        if left == 0 and part:
            left = HEAD.size + HEAD.unpack_from(part)[1]
            yield part
        left -= len(part)
    if left:
        yield b"\xff"


def _has_columns(head: bytes, queues: int) -> bool:
    """Whether a command with options has times or ids for each message."""
    options_at = ENQUEUE_HEAD.size + UID_BYTES * queues + OPTIONS_LENGTH.size
    return head[0] != KIND_ENQUEUE_WITH or OPTIONS_STRUCT.unpack_from(head, options_at)[-1] > 0


def _is_publish_with_reply(parts: Sequence[bytes]) -> bool:
    """Without a reply of its own, a publish is answered by the next one, so nothing may come between the two."""
    heads = list(_command_heads(parts))
    is_publish = all(head[0] in ENQUEUE_KINDS for head in heads)
    return is_publish and ENQUEUE_HEAD.unpack_from(heads[-1])[2] not in (0, NO_REFUSAL_EXPECTED_BIT)


def _targets(head: bytes) -> bytes:
    return head[ENQUEUE_HEAD.size : ENQUEUE_HEAD.size + UID_BYTES * ENQUEUE_HEAD.unpack_from(head)[-1]]


def _may_overlap(few: bytes, others: Iterable[bytes]) -> bool:
    return any(
        U64.pack(uid ^ bits) in many
        for (uid,) in U64.iter_unpack(few)
        for bits in (0, IF_HAS_CONSUMER_BIT, IF_SHORT_BIT, CONDITION_BITS)
        for many in others
    )
