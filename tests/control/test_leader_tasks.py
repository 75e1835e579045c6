"""When the work of a job is done, nothing of the job is left, and its leader rests again."""

from collections.abc import Callable

import pytest

from cluster.multiraft.idle_mode import IDLE_AFTER_MS
from node.broker.queues import commands
from node.broker.queues.commands import QueueConfig
from node.broker.queues.streams import merging
from node.control import merger
from tests.amqp_client import Received
from tests.broker.queues.driver import config
from tests.leftovers import no_cycles
from tests.node.parts import host_of
from tests.protocols.mqtt.session.fleet import Fleet
from tests.protocols.mqtt.session.succession import WILL


def forward_a_dead_letter(fleet: Fleet, _patch: pytest.MonkeyPatch) -> None:
    client = fleet.amqp()
    arguments = {"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    client.amqp.declare(1, "dead", {}, durable=True)
    client.amqp.declare(1, "q", arguments, durable=True)
    client.amqp.consume(1, "dead", "c", no_ack=True)
    client.amqp.publish(1, "", "q", b"dies")
    events = fleet.finish(client) + fleet.finish(client)
    assert [event.body for event in events if isinstance(event, Received)] == [b"dies"]


def merge_a_stream(fleet: Fleet, patch: pytest.MonkeyPatch) -> None:
    merged, merge, client = [], merger.merge, fleet.amqp()
    patch.setattr(merger, "merge", lambda *fields: merged.append(fields) or merge(*fields))
    patch.setattr(merging, "WINDOW_WEIGHT", 3 * merging.EXTENT_WEIGHT)
    patch.setattr(merging, "COMMANDS_MIN", 2)
    client.amqp.declare(1, "s", {"x-queue-type": "stream"}, durable=True)
    for _ in range(4):
        client.amqp.publish(1, "", "s", b"small")
        fleet.finish(client)
    assert merged


def backfill_a_queue(fleet: Fleet, _patch: pytest.MonkeyPatch) -> None:
    client, core = fleet.amqp(), fleet.cores[1]
    client.amqp.declare(1, "q", {}, durable=True)
    client.amqp.publish(1, "", "q", b"older than the limit")
    fleet.finish(client)
    record = core.metadata.topology.queue("/", "q")
    limited = QueueConfig.decode(config(x_max_length_bytes=1_000)).arguments
    core.submit(record.group, commands.change_queue(0, record.uid, core.metadata.revision, limited))
    fleet.wait(300)
    assert core.shards[record.group].stored_bytes(record.uid) == len(b"older than the limit")


def send_a_will(fleet: Fleet, _patch: pytest.MonkeyPatch) -> None:
    watcher = fleet.subscriber("#")
    fleet.connect(will=WILL).drop()
    assert len(watcher.messages()) == 1


@pytest.mark.parametrize("work", [forward_a_dead_letter, merge_a_stream, backfill_a_queue, send_a_will])
def test_leader_rests_again(work: Callable[..., None], monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = Fleet(1)
    with no_cycles():
        work(fleet, monkeypatch)
        fleet.wait(3 * IDLE_AFTER_MS)
    core = fleet.cores[1]
    assert (host_of(core).idle_mode.is_possible(), core.frontend.open_requests) == (True, 0)
