"""A node with little memory catches up by a snapshot of a state that fills a good part of that memory."""

import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from cluster.types import METADATA_GROUP
from integration.cgroups.container import contained
from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_stream import OK, RawStream, open_stream_ports
from integration.helpers.relayed_mode import not_relayed
from integration.limits.many_messages import capped
from integration.mqtt.cluster import MqttCluster, port
from integration.mqtt.raw_client import RawClient
from tests.protocols.mqtt import client as mqtt
from tests.protocols.stream import frames

CAP_BYTES = 320 << 20
STREAMS = [f"part.{number}" for number in range(16)]
NAMES = [f"{number:0255}" for number in range(10_000)]
"""Their offsets take some 70 MiB of memory in all streams together."""
TOPICS = [f"camera/{number}" for number in range(1_200)]
PAYLOAD = bytes(range(256)) * 400
"""All together take 117 MiB, so a node of 320 MiB holds them once, but not twice."""
NO_SUBSCRIBERS = 0x10
COPY_S_MAX = 900
"""A guest has one slow processor, which it shares with all else on the machine."""
BINDING_KEYS = [f"{number}{'.word' * 14}{'x' * 160}" for number in range(20_000)]
"""They take some 105 MiB of memory."""
IMPORTED_MAX = 2_000


@pytest.mark.long
@not_relayed("the late node must hold a replica")
def test_late_node_installs_a_large_state_without_running_out_of_memory(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, settings={"shards": 1})
    open_stream_ports(cluster)
    late, other, _ = cluster.nodes
    with cluster:
        late.kill()
        with RawStream(other) as client:
            for stream in STREAMS:
                assert client.call(frames.create(1, stream)).code == OK
                client.socket.sendall(b"".join(frames.store_offset(name, stream, 0) for name in NAMES))
                assert client.call(frames.query_offset(1, NAMES[-1], stream)).code == OK
        late.program = capped(CAP_BYTES)
        late.start()
        cluster.wait_ready()
        assert wait_for(lambda: late.metric("warren_snapshot_received_bytes_total") > 30 << 20, READY_S_MAX)
        other.kill()  # the late node is needed for a majority now
        with RawStream(late) as client:
            client.socket.sendall(frames.store_offset(NAMES[0], STREAMS[0], 0))
            for stream in STREAMS:
                assert client.call(frames.query_offset(1, NAMES[-1], stream)).code == OK
        assert late.is_running, late.last_words()


@pytest.mark.long
@pytest.mark.cgroup_v2
@pytest.mark.timeout(2 * COPY_S_MAX)
def test_wiped_node_in_a_container_copies_a_large_state_of_retained_messages(tmp_path: Path) -> None:
    cluster = MqttCluster(tmp_path, {"shards": 1}, is_relayed=False)
    wiped, other, _ = cluster.nodes
    with contained([wiped], CAP_BYTES) as (container,), cluster:
        wiped.kill()
        shutil.rmtree(wiped.home / "data")
        with RawClient(port(other)) as client:
            assert client.ask(mqtt.connect(user="guest", password="guest")).reason == 0
            for topic in TOPICS:
                assert client.ask(mqtt.publish(topic, PAYLOAD, qos=1, retain=True)).reason in (
                    0,
                    NO_SUBSCRIBERS,
                )
        wiped.start()
        assert wait_for(lambda: not wiped.is_running or _has_copied(wiped), COPY_S_MAX, every_s=1)
        assert not container.kills()
        cluster.wait_ready()
        other.kill()  # the wiped node is needed for a majority now
        with RawClient(port(wiped)) as client:
            assert client.ask(mqtt.connect(user="guest", password="guest")).reason == 0
            client.ask(mqtt.subscribe(1, (TOPICS[0], 0)))
            assert client.ask().payload == PAYLOAD
        assert not container.kills()


@pytest.mark.long
def test_late_node_installs_metadata_that_does_not_fit_twice(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, settings={"shards": 1})
    late, other, _ = cluster.nodes
    with cluster:
        other.api("PUT", "queues/%2F/q", {"durable": True})
        for start in range(0, len(BINDING_KEYS), IMPORTED_MAX):
            _bind(other, BINDING_KEYS[start : start + IMPORTED_MAX])
        assert cluster.wait_caught_up(METADATA_GROUP, late)
        late.stop()
        for _ in range(240):  # more log than the others keep
            other.api("PUT", "exchanges/%2F/x", {"type": "direct", "arguments": {"pad": "x" * 100_000}})
            other.api("DELETE", "exchanges/%2F/x")
        _bind(other, ["new"])
        late.program = capped(CAP_BYTES)
        late.start()
        cluster.wait_ready()
        for key in (BINDING_KEYS[0], "new"):
            message = {"properties": {}, "routing_key": key, "payload": "x", "payload_encoding": "string"}
            assert late.api("POST", "exchanges/%2F/amq.topic/publish", message)["routed"]
        assert late.metric("warren_snapshot_received_bytes_total") > 3 << 20


def _bind(node: Node, keys: list[str]) -> None:
    binding = {"vhost": "/", "source": "amq.topic", "destination": "q", "destination_type": "queue"}
    node.api("POST", "definitions", {"bindings": [binding | {"routing_key": key} for key in keys]})


def _has_copied(node: Node) -> bool:
    with suppress(OSError):
        has_rows = node.metric("warren_snapshot_received_bytes_total") > 0.9 * len(TOPICS) * len(PAYLOAD)
        return has_rows and node.status()["is_ready"]
    return False
