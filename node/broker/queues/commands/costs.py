"""What the commands of a shard cost, and which may change places; see `CommandCosts`.

A publish to many queues is wide, and costs their number. A narrow publish may overtake acks, and publishes to other
queues: no protocol orders messages across queues, which may well be in different shards.
"""

from collections.abc import Iterable, Iterator, Sequence

from node.broker.queues.commands.framing import HEAD, U64, CommandKind
from node.broker.queues.commands.publishing import ENQUEUE_HEAD, ENQUEUE_KINDS, UID_BYTES
from node.broker.queues.commands.special_ids import IF_HAS_CONSUMER_BIT, NO_REFUSAL_EXPECTED_BIT

WIDE_TARGETS_MIN = 32
_ACK_KINDS = (CommandKind.SETTLE, CommandKind.SETTLE_MANY)


class ShardCosts:
    def __init__(self) -> None:
        self.part_bytes_min = ENQUEUE_HEAD.size + UID_BYTES * WIDE_TARGETS_MIN

    def cost(self, parts: Sequence[bytes]) -> int:
        counts = [
            ENQUEUE_HEAD.unpack_from(head)[-1] for head in _command_heads(parts) if head[0] in ENQUEUE_KINDS
        ]
        return sum([count for count in counts if count >= WIDE_TARGETS_MIN])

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


def _is_publish_with_reply(parts: Sequence[bytes]) -> bool:
    """Without a reply of its own, a publish is answered by the next one, so nothing may come between the two."""
    heads = list(_command_heads(parts))
    is_publish = all(head[0] in ENQUEUE_KINDS for head in heads)
    return is_publish and ENQUEUE_HEAD.unpack_from(heads[-1])[2] not in (0, NO_REFUSAL_EXPECTED_BIT)


def _targets(head: bytes) -> bytes:
    return head[ENQUEUE_HEAD.size : ENQUEUE_HEAD.size + UID_BYTES * ENQUEUE_HEAD.unpack_from(head)[-1]]


def _may_overlap(few: bytes, others: Iterable[bytes]) -> bool:
    return any(
        U64.pack(uid) in many or U64.pack(uid ^ IF_HAS_CONSUMER_BIT) in many
        for (uid,) in U64.iter_unpack(few)
        for many in others
    )
