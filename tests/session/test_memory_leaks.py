"""What a node holds depends on what there is, not on what there was: a node runs for months.

A cache with a limit may grow for some minutes. But names that never come again must not fill it for hours.
"""

import functools
import gc
from typing import Any

from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from tests.leftovers import freeze_heap, held_by
from tests.session.loopback import Loopback

ROUNDS = 10
LATER_MS = 40_000
"""Longer than anything here waits."""
URGENT = BasicProperties(priority=3, expiration="60000")


def play(broker: Loopback, first: int) -> None:
    """Clients come, declare entities with names that nobody had before, use them, and leave."""
    for number in range(first, first + ROUNDS):
        client = broker.connect().login().open()
        lasting, passing, news = f"lasting.{number}", f"passing.{number}", f"news.{number}"
        client.send(1, m.QueueDeclare(queue=lasting, durable=True), m.ExchangeDeclare(exchange=news))
        client.send(1, m.QueueBind(queue=lasting, exchange=news, routing_key=lasting))
        client.send(1, m.QueueDeclare(queue=passing), m.BasicConsume(queue=passing))
        client.send(1, m.QueueDeclare(exclusive=True), m.QueueBind(exchange="amq.fanout"))
        client.publish(lasting, b"a", exchange=news)
        client.publish(passing, b"b", properties=URGENT)
        client.send(1, *[m.QueueDelete(queue=queue) for queue in (lasting, passing)])
        client.send(1, m.ExchangeDelete(exchange=news))
        broker.lose(client)


def test_names_that_never_come_again_take_no_memory() -> None:
    """A client that makes a queue for each task makes thousands an hour."""
    broker = Loopback()
    held, kept, caches = [], [], function_caches()
    for first in range(0, 3 * ROUNDS, ROUNDS):
        play(broker, first)
        broker.drop_tombstones()
        broker.tick(LATER_MS)
        for machine in broker.machines.values():
            machine.checkpoint(full=False)  # a shard that is used is saved every few minutes
        held.append(held_by(broker.frontend, broker.metadata, *broker.machines.values(), beside=broker))
        kept.append(sum([cache.cache_info().currsize for cache in caches]))
    assert held[1:] == held[:1] * 2
    assert kept[1:] == kept[:1] * 2


def test_removed_objects_do_not_wait_for_the_gc() -> None:
    """A node's collector runs after 100,000 more objects: until then, what holds itself fills the memory."""
    broker = Loopback()
    play(broker, 0)
    gc.collect()
    gc.disable()
    try:
        play(broker, ROUNDS)
        assert gc.collect() == 0
    finally:
        gc.enable()


def function_caches() -> list[Any]:
    gc.unfreeze()  # they are as old as their modules
    caches = [found for found in gc.get_objects() if type(found) is functools._lru_cache_wrapper]
    freeze_heap()
    own = [cache for cache in caches if cache.__module__.startswith("node.")]
    assert own
    return own
