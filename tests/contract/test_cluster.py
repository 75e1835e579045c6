"""A node that cannot serve sends its clients on, in a way that makes them try again."""

from functools import partial

import pytest

from cluster.membership import roster_changes
from cluster.types import METADATA_GROUP
from tests.contract.broker import Broker
from tests.contract.client import DONE, WAITING
from tests.node.parts import health_of, known_leader

pytestmark = pytest.mark.rotates("dialect", 1)


def test_cut_off_node_confirms_nothing_and_closes_its_clients(start, sees) -> None:
    broker = start(3)
    subscriber, publisher, idle = broker.subscriber(node=2), broker.client(node=3), broker.client(node=3)
    broker.world.isolate(3)
    assert publisher.publish() is WAITING
    broker.wait_until(lambda: not idle.is_open)
    assert (publisher.is_open, idle.is_open, subscriber.is_open) == (False, False, True)
    sees("its node is cut off", idle, is_routine=True)
    sees("connecting to a node that is cut off or drained", broker.attempt(node=3), is_routine=True)
    broker.world.reconnect(3)
    broker.wait_until(lambda: not health_of(broker.cores[3]).availability.readiness.is_cut_off)
    broker.wait(500)
    assert (broker.client(node=3).publish(body=b"again"), subscriber.bodies[-1]) == (DONE, b"again")


def test_clients_of_a_moment_without_the_cluster_are_logged_and_counted(broker: Broker, caplog) -> None:
    """It is over before the alarms are checked."""
    clients, frontend = [broker.client(), broker.subscriber()], broker.cores[1].frontend
    for is_cut_off in (True, True, False):
        frontend.set_cut_off(is_cut_off=is_cut_off)
    broker.change()
    assert not any(client.is_open for client in clients)
    assert caplog.text.count("2 clients are closed, and told: the node is cut off") == 1
    assert frontend.counters.forced_closes == {"cut_off": 2, "session_expired": 0}


def test_clients_of_an_expired_session_are_logged_and_counted(broker: Broker, caplog) -> None:
    client, frontend = broker.subscriber(), broker.cores[1].frontend
    for group in (METADATA_GROUP, *broker.cores[1].shards):
        frontend.on_group_reset(group)
    broker.change()
    counted = frontend.counters.forced_closes["session_expired"]
    assert (
        counted == caplog.text.count("1 clients are closed, and told: the node lost") == (not client.is_open)
    )


def test_stalled_disk_keeps_no_publisher_waiting(start, sees) -> None:
    broker = start(3)
    sick = known_leader(broker.cores[1], 1)
    healthy = sick % 3 + 1
    subscriber, far, near = (
        broker.subscriber(node=healthy),
        broker.client(node=healthy),
        broker.client(node=sick),
    )
    broker.world.stall_disk(sick)
    far.publish(body=b"far")
    near.publish(body=b"near")
    broker.wait_until(lambda: WAITING not in (far.outcome, near.outcome))
    broker.wait(8_000)
    assert (far.publish(body=b"later"), {b"far", b"later"} <= set(subscriber.bodies)) == (DONE, True)
    assert near.publish() is not WAITING
    sees("the disk of its node stalls", near, is_routine=True)


def test_drained_node_closes_its_clients_and_leaves(start, sees) -> None:
    broker = start(4)
    subscriber, client = broker.subscriber(), broker.subscriber(node=4)
    assert client.publish() is DONE
    broker.request(1, partial(roster_changes.drain, names=["n4"], unfit={}))
    broker.wait_until(lambda: broker.cores[4].frontend.is_draining)
    late = broker.attempt(node=4)
    assert (client.is_open, late.is_open) == (False, False)
    sees("its node is drained", client, is_routine=True)
    sees("connecting to a node that is cut off or drained", late, is_routine=True)
    broker.wait_until(lambda: 4 not in broker.roster.members)
    assert subscriber.bodies == [b"x"]


def test_stopping_node_closes_its_clients(broker: Broker, sees) -> None:
    client, silent = broker.subscriber(), broker.open()
    broker.wait()
    broker.cores[1].frontend.close_all("shutdown")
    broker.wait()
    assert (client.is_open, silent.is_open) == (False, False)
    sees("its node stops", client, is_routine=True)
