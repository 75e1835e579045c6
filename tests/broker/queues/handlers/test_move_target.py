"""What a target has refused of a move stays refused, and what the source takes back is as it was."""

from typing import Any

from node.broker.effects import Overflowed
from node.broker.queues import commands
from node.broker.queues.commands import MessageAction, MessageRange, links
from node.broker.queues.commands.publishing import Move
from node.broker.queues.state.books import Exit
from node.broker.queues.state.lane import BLOCK_RUNS
from tests.broker.queues.driver import HEADER_BYTES, enqueue_with, records_of, replies
from tests.broker.queues.unique_shard import UID, Shard, jobs
from tests.broker.queues.whole_state import state_bytes, unbalanced

SOURCE = 3
PLAIN = {"x_message_deduplication": False}


def refused(
    shard: Shard, first: int, count: int, last_number: int = 0, **options: Any
) -> list[tuple[int, int]]:
    options = {"source_uid": SOURCE, "source_low": 1} | options
    (reply,) = replies(
        shard.run(enqueue_with([UID], count, source_seq=first, move=Move(last_number), **options))
    )
    return list(reply.ranges) if isinstance(reply, Overflowed) else []


def take_back(shard: Shard, selection: list[MessageRange]) -> None:
    shard.run(commands.message_op(1, UID, MessageAction.MOVE, 8, selection))
    shard.checkpoint()
    last = shard.state.outbox.next_number - 1
    shard.run(commands.dead_letters_done(UID, last, [(1, last, Exit.TAKEN_BACK)]))
    shard.checkpoint()
    assert state_bytes(shard.restored()) == state_bytes(shard.machines[2]) and not unbalanced(shard.machine)


def test_former_leader_gets_the_same_answer_although_there_is_room_now() -> None:
    shard = Shard(x_max_length=2, **PLAIN)
    assert refused(shard, 1, 3, last_number=5) == [(2, 2)]
    shard.run(commands.purge(1, UID))
    shard.checkpoint()
    assert state_bytes(shard.restored()) == state_bytes(shard.machine)
    assert refused(shard, 1, 6, last_number=6) == [(2, 4)]
    assert shard.state.ready_count == 1


def test_sequence_of_a_link_goes_on_where_it_was_refused() -> None:
    shard, sequence = Shard(x_max_length=2, **PLAIN), links.sequence_of(1)
    assert refused(shard, 1, 3, source_uid=sequence) == [(2, 2)]
    shard.run(commands.purge(1, UID))
    assert refused(shard, 4, 1, source_uid=sequence) == [(0, 0)]
    assert refused(shard, 1, 4, source_uid=sequence) == []
    assert shard.state.ready_count == 2


def test_delayed_messages_need_no_room() -> None:
    shard = Shard(x_max_length=0, **PLAIN)
    assert refused(shard, 1, 3, delay_ms=1000) == []
    assert shard.state.delayed.count == 3


def test_moved_message_is_a_dead_letter_only_if_it_was_one() -> None:
    for was_one in (False, True):
        data = b"".join(
            enqueue_with([UID], 1, source_uid=SOURCE, bcc=b"keys", move=Move(4), was_dead_letter=was_one)
        )
        assert commands.is_dead_letter(bytes(HEADER_BYTES) + data, HEADER_BYTES) is was_one
        assert commands.options_of(data, 0).bcc == b"keys"


def test_messages_return_into_packed_blocks() -> None:
    shard = Shard(**PLAIN)
    indexes = []
    for _ in range(3 * BLOCK_RUNS):
        shard.publish(2)
        indexes.append(shard.index)
    take_back(shard, [MessageRange(index, HEADER_BYTES, index % 2, 1) for index in indexes[BLOCK_RUNS::3]])
    assert records_of(shard.attach(1), 1) == [(index, record) for index in indexes for record in (0, 1)]


def test_messages_return_among_the_parked_ones_of_a_fair_queue() -> None:
    shard = Shard(x_fair_by="routing-key", x_order_by="routing-key", **PLAIN)
    shard.run(jobs("abcdefghi"))
    index = shard.index
    take_back(shard, [MessageRange(index, HEADER_BYTES, 0, 2)])
    assert sorted(records_of(shard.attach(1), 1)) == [(index, 0), (index, 1), (index, 2)]


def test_unique_source_gets_its_ids_back() -> None:
    shard = Shard()
    shard.run(jobs("ab"))
    take_back(shard, [MessageRange(shard.index, HEADER_BYTES, 0, 1)])
    shard.backfill(10)
    shard.run(jobs("abc"))
    assert shard.ids() == "abc"
