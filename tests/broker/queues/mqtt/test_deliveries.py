"""Unacked deliveries pass from one connection of a session to the next, whatever happens to its queue."""

import pytest

from node.broker.effects import Cancelled, Rejection
from node.broker.queues import commands
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.state.books import EXITS_FROM_QUEUE
from tests.broker.queues.driver import CONFIG, config, enqueue
from tests.broker.queues.mqtt.shard import QUEUE, Shard, deliveries

HELD = [(1, 0, True), (2, 1, True), (3, 2, True)]


@pytest.mark.parametrize("ending", ["disconnect", "takeover", "dead node"])
def test_next_connection_gets_the_same_delivery_ids(ending: str) -> None:
    shard = Shard()
    old = shard.subscriber(node=2)
    shard.submit(commands.settle(old.connection, [(2, 2)]), 2)
    if ending == "disconnect":
        shard.close(old)
    elif ending == "dead node":
        shard.end(2)
    new = shard.open()
    shard.submit(commands.settle(old.connection, [(1, 9)]), 2)  # too late
    assert shard.machine.counts(QUEUE) == (1, 3, 0)
    assert shard.attach(new, window=9) == 5
    assert deliveries(shard.effects) == [(1, 0, True), (3, 2, True), (4, 3, True), (5, 4, False)]
    shard.submit(commands.settle(new.connection, [(1, 5)]))
    assert not shard.machine.live()


def test_unsent_deliveries_come_again_as_new_ones() -> None:
    shard = Shard()
    shard.close(shard.subscriber(), first_unsent=2)
    assert shard.machine.counts(QUEUE) == (4, 1, 0)
    assert shard.attach(shard.open()) == 2
    assert deliveries(shard.effects) == [(1, 0, True), (2, 1, False), (3, 2, False)]


def test_inherited_deliveries_never_count_as_unsent() -> None:
    shard = Shard()
    shard.subscriber()
    second = shard.open()
    shard.attach(second, window=4)
    shard.close(second, first_unsent=1)
    assert shard.attach(shard.open(), window=1) == 4
    assert deliveries(shard.effects) == HELD


def test_delivery_ids_ascend_although_nothing_is_held() -> None:
    """The packet ids that follow from the earlier ones may still wait for PUBCOMP."""
    shard = Shard()
    client = shard.subscriber()
    shard.submit(commands.purge(0, QUEUE) + commands.settle(client.connection, [(1, 3)]))
    assert shard.attach(shard.open()) == 4


def test_purge_leaves_the_held_deliveries() -> None:
    shard = Shard()
    shard.close(shard.subscriber())
    assert shard.ask(commands.purge(1, QUEUE)) == 2
    shard.attach(shard.open(), window=9)
    assert deliveries(shard.effects) == HELD


def test_purged_read_ahead_does_not_return_with_a_disconnect() -> None:
    shard = Shard()
    client = shard.subscriber()
    shard.submit(commands.set_read_ahead(client.connection, 9))
    assert shard.ask(commands.purge(1, QUEUE)) == 2
    shard.close(client, first_unsent=4)
    assert shard.machine.counts(QUEUE) == (0, 3, 0) and sum(shard.machine.live().values()) == 3


def test_paused_queue_repeats_only_the_held_deliveries() -> None:
    shard = Shard()
    shard.close(shard.subscriber())
    assert shard.submit(commands.pause_queue(0, QUEUE, is_paused=True, by="ann")) == []
    shard.attach(shard.open(), window=4)
    assert deliveries(shard.effects) == HELD
    resumed = shard.submit(commands.pause_queue(0, QUEUE, is_paused=False, by="ann"))
    assert deliveries(resumed) == [(4, 3, False)]


def test_session_goes_on_with_a_new_queue_after_a_deletion() -> None:
    shard = Shard()
    client = shard.subscriber()
    deleted = shard.submit(commands.delete_queue(0, QUEUE, if_unused=False, if_empty=False))
    assert deleted == [(1, Cancelled(client.connection))]
    assert shard.attach(client) is Rejection.NO_QUEUE
    shard.submit(commands.create_queue(0, 8, CONFIG))
    shard.attach(client, uid=8)
    assert shard.open().opened[1:3] == (True, 8)


def test_x_expires_counts_from_the_death_of_the_node() -> None:
    shard = Shard()
    shard.submit(commands.create_queue(0, QUEUE, config(x_expires=500)) + enqueue([QUEUE], 1))
    shard.attach(shard.open(node=2))
    shard.wait(2000)
    shard.end(2)
    shard.wait(499)
    assert shard.machine.has_queue(QUEUE)
    shard.wait(1)
    assert not shard.machine.live() and not shard.open().opened.is_present


def test_queue_with_a_consumer_is_not_expired() -> None:
    shard = Shard()
    shard.subscriber()
    shard.submit(mqtt.expire_queue(QUEUE) + mqtt.expire_queue(8))
    assert shard.machine.has_queue(QUEUE) and shard.machine.leader_tasks().expired == []


def test_attach_respects_other_consumers() -> None:
    shard = Shard()
    first, second = shard.open("a"), shard.open("b")
    shard.submit(commands.create_queue(0, QUEUE, CONFIG))
    shard.submit(
        commands.attach(0, 9, first.connection, QUEUE, prefetch=1, no_ack=False, exclusive=True, priority=0)
    )
    assert shard.attach(first) is Rejection.DUPLICATE
    assert shard.attach(second) is Rejection.EXCLUSIVE_USE


def test_standby_consumer_takes_over_from_a_dead_node() -> None:
    shard = Shard()
    shard.submit(commands.create_queue(0, QUEUE, config(x_single_active_consumer=True)) + enqueue([QUEUE], 4))
    shard.attach(shard.open(node=2))
    shard.submit(commands.attach(0, 9, 9, QUEUE, prefetch=9, no_ack=False, exclusive=False, priority=0))
    assert deliveries(shard.end(2) + shard.submit(commands.tick())) == [(1, 3, False)]


@pytest.mark.parametrize("ending", ["close", "dead node"])
def test_deliveries_that_are_kept_with_a_member_go_to_no_other_consumer(ending: str) -> None:
    shard, terms = Shard(), {"prefetch": 0, "no_ack": False, "exclusive": False, "priority": 0}
    shard.submit(commands.create_queue(0, QUEUE, CONFIG) + enqueue([QUEUE], 6))
    shard.submit(commands.attach(0, 1, 1, QUEUE, **terms), 2)
    shard.submit(mqtt.keep_with_member(1, [(2, 3), (6, 9), (5, 4)]), 2)
    shard.submit(commands.settle(1, [(2, 2)]), 2)
    if ending == "close":
        shard.submit(commands.close_session(0, 1), 2)
    else:
        shard.end(2)
    again = deliveries(shard.submit(commands.attach(0, 2, 2, QUEUE, **terms)))
    assert [record for _, record, _ in again] == [0, 3, 4]
    assert shard.machine.books(QUEUE).by_reason(EXITS_FROM_QUEUE) == {"acked": 1, "delivery_limit": 2}
