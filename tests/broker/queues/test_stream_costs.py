"""What streams cost with many readers, a size limit, or many merges at once."""

from unittest.mock import patch

from cluster.types import Entry
from node.broker.queues import commands
from node.broker.queues.commands.framing import HEAD
from node.broker.queues.state.consumer_set import ConsumerSet
from node.broker.queues.streams import merging
from node.broker.queues.streams.commands import MERGE_LAYOUT
from node.control.merger import MERGES
from tests.broker.queues.driver import config, enqueue_with
from tests.broker.queues.stream_scene import UID, Scene
from tests.control.lone_leader import LoneLeader


def test_a_publish_passes_over_readers_without_credit():
    scene = Scene()
    for number in range(1, 10):
        scene.attach(number, prefetch=1)
    scene.publish(4)
    scene.publish(4)
    with patch.object(ConsumerSet, "serve", autospec=True, side_effect=ConsumerSet.serve) as serve:
        scene.publish(4)
    assert serve.call_count == 9, "only the replica that has just restarted looks at them"


def test_an_idle_stream_forgets_the_readers_that_have_gone():
    scene = Scene()
    scene.publish(4)
    for number in range(1, 10):
        scene.attach(number)
        scene.do(commands.close_session(0, number))
    assert not scene.stream.readers_to_wake


def test_a_window_that_retention_keeps_almost_full_is_rarely_weighed(monkeypatch):
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 40 * merging.extent_weight(1, 4))
    scene = Scene(x_max_length_bytes=40 * 4)
    with patch.object(merging, "find_next_merge", wraps=merging.find_next_merge) as plan:
        for _ in range(100):
            scene.publish(4)
    assert plan.call_count <= 3 * 12  # of three replicas


def test_streams_take_turns_in_merging(monkeypatch):
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 2 * merging.extent_weight(1, 0))
    monkeypatch.setattr(merging, "COMMANDS_MIN", 2)
    scene, merged = Scene(), []
    scene.do(commands.create_queue(0, UID + 1, config(x_queue_type="stream")))
    for _ in range(9):
        scene.do(enqueue_with([UID, UID + 1], 1, bytes(8)))

    leader = LoneLeader(
        MERGES._replace(running_max=1), lambda index: Entry(index, 1, 0, 0, scene._log[index])
    )
    for _ in range(4):
        (command,) = leader.step(scene.machine)
        merged.append(MERGE_LAYOUT.unpack_from(b"".join(command), HEAD.size)[0])
        scene.do(command)
    assert merged == [UID, UID + 1] * 2
