"""A link from a stream that has gone back loses no message in silence, and repeats none.

All bodies are equal, so that no checksum helps. A stream that is not told of its rollback reuses its offsets.
"""

import pytest

from cluster.backup.restore import restored_rows
from node.broker.queues.streams import stream
from node.links.amqp.source import IDLE_POLL_MS
from node.links.checkpointer import resume_point_in
from node.protocols.amqp091.session import links
from node.protocols.amqp091.wire import methods
from node.protocols.amqp091.wire.link_methods import LinkIncarnations
from tests.links.federation.sites import Sites
from tests.links.federation.workers import Worker, work
from tests.links.managed import NAMES, Site
from tests.links.streams import STREAM, crash, restart, shovel, snapshot, write
from tests.node.single_node import SHARD

FIRST = {"x-stream-offset": "first"}


def restart_here(site, durable=None):
    durable = durable or snapshot(site.here)
    site.manager.abort()
    restart(site.here, durable)
    site.metadata = site.here.core.metadata
    site.start_manager()


def publish(broker, count):
    broker.queue("in", *[b"same"] * count, queue_type="stream")


def saved_checkpoint(site):
    return site.metadata.links.progress(NAMES, "shovel s").checkpoint


def withhold_incarnations(monkeypatch):
    """The link learns none, as from a cluster that is not at release 1.0 yet, and saves the checkpoints of 0.5."""
    monkeypatch.setattr(links, "LinkIncarnations", lambda *_, **__: LinkIncarnations(known=False))


def ready(broker):
    return broker.counts("out")[0]


@pytest.mark.each_choice
@pytest.mark.parametrize("is_checkpoint_old", [True, False])
@pytest.mark.parametrize("is_published_first", [False, True], ids=["link first", "publisher first"])
def test_new_messages_arrive_after_the_link_went_back_with_its_stream(
    monkeypatch, is_checkpoint_old, is_published_first
):
    if is_checkpoint_old:
        withhold_incarnations(monkeypatch)
    site = Site()
    publish(site.here, 10)
    site.shovel(dest_uri="amqp://there", src_consumer_args=FIRST, seconds=3)
    earlier = snapshot(site.here)
    publish(site.here, 20)
    site.wait(3)
    monkeypatch.undo()
    restart_here(site, earlier)
    site.wait(0 if is_published_first else 3)
    publish(site.here, 25)
    site.wait(5)
    assert (ready(site.there), site.row["offset"], site.row["last_error"]) == (55, 35, "")


def test_nothing_is_repeated_after_both_ends_went_back_together():
    site = Site()
    publish(site.here, 10)
    site.shovel(src_consumer_args=FIRST, seconds=3)
    publish(site.here, 5)
    site.network.settle()
    assert (ready(site.here), resume_point_in(saved_checkpoint(site)).offset) == (15, 10)
    restart_here(site, snapshot(site.here))
    publish(site.here, 7)
    site.wait(5)
    assert (ready(site.here), site.row["doubtful"]) == (22, 0)


def test_destination_that_went_back_takes_new_messages():
    site = Site()
    publish(site.here, 10)
    site.shovel(dest_uri="amqp://there", src_consumer_args=FIRST, seconds=3)
    earlier = snapshot(site.there)
    publish(site.here, 20)
    site.wait(3)
    restart(site.there, earlier)
    publish(site.here, 25)
    site.wait(5)
    assert ready(site.there) == 35


@pytest.mark.parametrize("how", ["went back", "declared anew"])
def test_link_fails_when_its_offset_names_another_message(how):
    site = Site()
    publish(site.there, 10)
    earlier = snapshot(site.there)
    publish(site.there, 20)
    shovel(site)
    site.manager.abort()
    if how == "went back":
        restart(site.there, earlier)
    else:
        write(site).call(methods.QueueDelete(queue="in"), methods.QueueDeleteOk)
    publish(site.there, 40)
    site.start_manager()
    site.wait(5)
    assert (ready(site.here), site.row["offset"]) == (30, 30)
    assert "replaced or restored" in site.row["last_error"]


def test_link_goes_on_when_its_stream_went_back_no_further_than_its_checkpointer():
    site = Site()
    publish(site.there, 10)
    shovel(site)
    earlier = snapshot(site.there)
    publish(site.there, 20)
    site.network.settle()
    assert ready(site.here) == 30
    site.manager.abort()  # before the checkpointer is saved
    restart(site.there, earlier)
    publish(site.there, 25)
    site.start_manager()
    site.wait(5)
    assert (ready(site.here), site.row["last_error"]) == (55, "")


def test_link_goes_on_behind_the_gap_of_a_restored_stream_and_counts_no_loss():
    site = Site()
    publish(site.there, 10)
    earlier = snapshot(site.there)
    publish(site.there, 20)
    shovel(site)
    site.manager.abort()
    earlier[SHARD].rows.update(restored_rows(()))
    restart(site.there, earlier)
    publish(site.there, 5)
    site.start_manager()
    site.wait(5)
    assert (ready(site.here), site.row["dropped"], site.row["last_error"]) == (35, 0, "")


def test_federated_queue_fails_when_its_stream_went_back():
    net = Sites()
    a, b = net.site("a").queue(arguments=STREAM), net.site("b").queue()
    b.pull_from(a)
    worker = Worker(b, 30)
    net.wait(3)
    earlier = snapshot(a.broker)
    a.broker.client().publish("q", *[b"0"] * 5)
    work(net, 3, worker)
    assert len(worker.done) == 5
    restart(a.broker, earlier)
    a.broker.client().publish("q", *[b"0"] * 9)
    work(net, 5, worker)
    assert ["replaced or restored" in row["last_error"] for row in b.links()] == [True]


def test_queue_that_went_back_gives_no_old_name_to_a_new_message():
    site = Site()
    site.here.queue("in", *[b"same"] * 10)
    site.shovel(dest_uri="amqp://there", seconds=3)
    earlier = snapshot(site.here)
    site.here.queue("in", *[b"same"] * 20)
    site.wait(3)
    restart_here(site, earlier)
    site.here.queue("in", *[b"same"] * 25)
    site.wait(5)
    assert ready(site.there) == 55


@pytest.mark.parametrize("remembered", [pytest.param(1, marks=pytest.mark.long), stream.INCARNATIONS_MAX])
def test_restarts_of_the_source_neither_stop_the_link_nor_repeat(monkeypatch, remembered):
    monkeypatch.setattr(stream, "INCARNATIONS_MAX", remembered + 1)
    site = Site()
    publish(site.there, 3)
    shovel(site)
    for _ in range(3):
        restart(site.there)
        site.wait(3)
        publish(site.there, 3)  # the reader is cancelled before the first of them
        site.network.settle()
        crash(site)
        site.wait(3)
    assert (ready(site.here), site.row["state"], site.row["last_error"]) == (12, "running", "")


@pytest.fixture
def old_site(monkeypatch):
    """Its streams tell no incarnations until `monkeypatch.undo`."""
    withhold_incarnations(monkeypatch)
    site = Site()
    publish(site.there, 3)
    return site


def test_link_takes_up_incarnations_once_its_source_is_upgraded(old_site, monkeypatch):
    site = old_site
    shovel(site)
    assert "incarnation" not in saved_checkpoint(site)
    monkeypatch.undo()
    site.wait(IDLE_POLL_MS / 1000 + 2)
    assert resume_point_in(saved_checkpoint(site)).incarnation
    assert (ready(site.here), site.row["last_error"]) == (3, "")


def crash_in_upgrade(site, monkeypatch):
    """With two messages that have arrived, but are behind the saved checkpoint."""
    publish(site.there, 2)
    site.network.settle()
    assert (ready(site.here), resume_point_in(saved_checkpoint(site)).offset) == (5, 3)
    crash(site)
    monkeypatch.undo()


@pytest.mark.parametrize("is_filtered", [False, True])
def test_nothing_is_repeated_after_a_crash_in_the_upgrade(old_site, monkeypatch, is_filtered):
    site = old_site
    more = {"x-stream-filter": "any", "x-stream-match-unfiltered": True} if is_filtered else {}
    site.shovel(src_uri="amqp://there", src_consumer_args=FIRST | more, seconds=3)
    crash_in_upgrade(site, monkeypatch)
    site.wait(5)
    crash(site)
    publish(site.there, 1)
    site.wait(5)
    assert (ready(site.here), site.row["offset"]) == (6, 6)


def test_new_messages_arrive_if_the_source_goes_back_in_the_upgrade(old_site, monkeypatch):
    site = old_site
    shovel(site)
    earlier = snapshot(site.there)
    crash_in_upgrade(site, monkeypatch)
    restart(site.there, earlier)
    publish(site.there, 2)
    site.wait(5)
    assert (ready(site.here), site.row["offset"]) == (7, 5)


@pytest.mark.xfail(strict=True, reason="to the link, this looks the same as a source that went back")
def test_nothing_is_repeated_if_the_source_also_restarts_in_the_upgrade(old_site, monkeypatch):
    site = old_site
    shovel(site)
    restart(site.there)
    site.wait(3)
    crash_in_upgrade(site, monkeypatch)
    site.wait(5)
    assert ready(site.here) == 5
