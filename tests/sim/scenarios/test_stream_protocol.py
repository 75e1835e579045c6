"""What the stream protocol stores outlives a backup, a standby's promotion and a snapshot.

That is the ids of named publishers, stored offsets and super streams. A snapshot also has the members of groups.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from node.core import NodeCore
from node.protocols.stream.options import StreamOptions
from node.protocols.stream.session.session import StreamSession
from node.protocols.stream.wire.codes import Code
from tests.cluster.standby.following import follow, standby
from tests.node.parts import groups_of
from tests.protocols.stream import frames as f
from tests.sim.backups import RestoredCluster, begin, finish
from tests.sim.cluster import SimCluster
from tests.sim.sockets import SimSocket
from tests.sim.standby.site import promoted, taken_of
from tests.sim.steps import started, wait

MEMBER = {"single-active-consumer": "true", "name": "billing", "super-stream": "orders"}
PARTITIONS = ["s", "r"]


class Client(SimSocket):
    def __init__(self, cluster: SimCluster, node: int = 1) -> None:
        super().__init__(cluster, node, None)
        self._decoder, self._frames = f.Decoder(), list[f.Frame]()
        self.say(f.login_frames())

    def session_type(self, core: NodeCore) -> Callable[..., StreamSession]:
        return partial(StreamSession, options=StreamOptions())

    def received(self, data: bytes) -> None:
        self._frames += self._decoder.feed(data)

    def say(self, data: bytes) -> None:
        self.send(data)
        wait(self.cluster, 200)

    def take(self, key: int) -> list[f.Frame]:
        taken = [each for each in self._frames if each.key == key]
        self._frames = [each for each in self._frames if each.key != key]
        return taken

    def ask(self, request: Callable[..., bytes], *fields: Any, **more: Any) -> Any:
        self.say(data := request(9, *fields, **more))
        (answer,) = self.take(int.from_bytes(data[4:6]))
        assert answer.code == Code.OK
        return answer.value

    def publish(self, *ids: int) -> None:
        self.say(f.publish(0, [(each, f.data_message(b"%d" % each)) for each in ids]))
        assert [each for frame in self.take(f.PUBLISH_CONFIRM) for each in frame.value[1]] == list(ids)

    def try_admit_in_order(self) -> list[bytes]:
        """Go on behind the group's offset. Returns the messages."""
        (update,) = self.take(f.CONSUMER_UPDATE)
        assert update.value[1]
        offset = self.ask(f.query_offset, "billing", "s") + 1
        self.say(f.consumer_update_response(update.correlation_id, (f.OFFSET, offset)))
        return [each for frame in self.take(f.DELIVER) for each in frame.value.messages]


def use(cluster: SimCluster, in_between: Callable[[], object] = lambda: None) -> Client:
    """Returns the active member of the group. The id and the offset change after `in_between`."""
    client = Client(cluster)
    client.ask(f.create_super_stream, "orders", PARTITIONS, ["a", "b"])
    client.ask(f.declare_publisher, 0, "s", "ann")
    client.publish(3, 5)
    client.say(f.store_offset("billing", "s", 0))
    in_between()
    client.publish(7)
    client.say(f.store_offset("billing", "s", 1))
    client.ask(f.subscribe, 0, "s", properties=MEMBER)
    assert client.try_admit_in_order() == [f.data_message(b"7")]
    return client


def check(client: Client, end_predecessor: Callable[[], None] = lambda: None) -> None:
    assert (client.ask(f.partitions, "orders"), client.ask(f.route, "b", "orders")) == (PARTITIONS, ["r"])
    assert client.ask(f.query_publisher_sequence, "ann", "s") == 7
    client.ask(f.declare_publisher, 0, "s", "ann")
    client.publish(5, 7, 8)
    client.ask(f.subscribe, 0, "s", properties=MEMBER)
    end_predecessor()
    assert client.try_admit_in_order() == [f.data_message(b"7"), f.data_message(b"8")]


def test_restore_has_ids_offsets_and_partitions_and_frees_the_turn() -> None:
    cluster = started(1, 1)
    use(cluster)
    restored = RestoredCluster(finish(cluster, 1, begin(cluster, 1)))
    wait(restored, 1_500)
    check(Client(restored))


def test_promoted_standby_has_them_from_an_incremental_round() -> None:
    cluster, (follower, copy) = started(1, 1), standby()
    use(cluster, lambda: follow(cluster, follower))
    assert not follow(cluster, follower).is_full
    successor = promoted(taken_of(copy))
    wait(successor, 1_500)
    check(Client(successor))


def test_replica_has_them_and_the_active_member_from_a_snapshot() -> None:
    cluster = started(3, 1)
    member = use(cluster)
    cluster.crash(3)
    cluster.resync(cluster.world.nodes[3])
    wait(cluster, 1_500)
    for _ in range(2):
        for group in [*groups_of(cluster.cores[1]).values(), *groups_of(cluster.cores[2]).values()]:
            group.compact_soon()
        wait(cluster, 200)
    cluster.world.start(3)
    wait(cluster, 3_000)
    assert [cluster.replicas(group)[3].installs for group in (0, 1)] == [1, 1]
    client = Client(cluster, 3)

    def leave() -> None:
        assert client.take(f.CONSUMER_UPDATE) == []
        member.ask(f.unsubscribe, 0)

    check(client, leave)
