"""Bridges from a node to a real Mosquitto."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from integration.harness import HOST, READY_S_MAX, Node, wait_for
from integration.mqtt.cluster import MqttCluster, port
from integration.mqtt.device import Device
from integration.mqtt.mosquitto import Mosquitto
from tests.docs.manual import find_block
from tests.links.mqtt.sites import numbers, topic

VERSIONS = pytest.mark.parametrize("version", ["5", "3.1.1"])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[MqttCluster]:
    with MqttCluster(tmp_path_factory.mktemp("bridge"), {"link_targets": HOST}, nodes=1) as running:
        yield running


class Hub:
    """A bridge with a local prefix of its own, which is its name."""

    def __init__(self, node: Node, directory: Path) -> None:
        self.node, self.name, self._directory = node, directory.name, directory

    @contextmanager
    def mosquitto(self, *lines: str) -> Iterator[Mosquitto]:
        """The bridge is paused before the port is free for another test."""
        with Mosquitto(self._directory, *lines) as remote:
            try:
                yield remote
            finally:
                if self.row():
                    self.pause()

    def pause(self) -> None:
        self.node.api("PUT", f"links/%2F/mqtt-bridge/{self.name}/pause")
        self.expect(state="paused")

    def set(self, uri: str, *filters: str, direction: str = "both", **keys: object) -> None:
        topics = [topic(each, direction, local=f"{self.name}/") for each in filters or ["#"]]
        value = {key.replace("_", "-"): each for key, each in keys.items()}
        value |= {"uri": uri, "topics": topics, "reconnect-delay": 0.1}
        self.node.api("PUT", f"parameters/mqtt-bridge/%2F/{self.name}", {"value": value})

    def row(self) -> dict[str, Any]:
        return next((row for row in self.node.api("GET", "links") if row["name"] == self.name), {})

    def expect(self, **fields: object) -> None:
        assert wait_for(lambda: fields.items() <= self.row().items(), READY_S_MAX), self.row()

    def delete(self) -> None:
        self.node.api("DELETE", f"parameters/mqtt-bridge/%2F/{self.name}")


@pytest.fixture
def hub(cluster: MqttCluster, tmp_path: Path) -> Hub:
    return Hub(cluster.nodes[0], tmp_path)


def test_the_steps_of_the_manual(hub: Hub) -> None:
    block = find_block("docs/operations/links.md", "mqtt-bridge/%2F/hub")
    hub.name = "hub"
    with hub.mosquitto() as remote, Device(hub.node) as near, Device(remote.address) as far:
        subprocess.run(
            ["bash", "-ec", block.replace("hub.example.com", f"{HOST}:{remote.port}")],
            env={**os.environ, "WARREN_URL": f"http://guest:guest@{HOST}:{hub.node.http}"},
            check=True,
        )
        hub.expect(state="running")
        near.subscribe("commands/door")
        far.subscribe("site7/sensors/hall")
        near.publish("sensors/hall", b"21", UserProperty=("unit", "C"))
        far.publish("site7/commands/door", b"open", CorrelationData=b"\xff")
        assert far.message().properties.UserProperty == [("unit", "C"), ("x-bridge-hops", "1")]
        assert near.message().properties.CorrelationData == b"\xff"
        assert ":password" not in str(hub.row()) + hub.node.log()


@VERSIONS
def test_messages_cross_once_over_tls(cluster: MqttCluster, hub: Hub, version: str) -> None:
    certificate, key = cluster.ca.make("hub", (HOST,))
    tls = (
        f"cafile {cluster.ca.file}",
        f"certfile {certificate}",
        f"keyfile {key}",
        "require_certificate true",
    )
    with (
        hub.mosquitto("listener {second}", *tls) as remote,
        Device(hub.node) as near,
        Device(remote.address) as far,
    ):
        for device, topic_filter in ((near, f"{hub.name}/#"), (far, "#")):
            device.subscribe(topic_filter, 2, retainAsPublished=True)
        options = f"cacertfile={cluster.ca.file}&certfile={certificate}&keyfile={key}"
        hub.set(f"mqtts://{HOST}:{remote.port + 1}?{options}", protocol_version=version)
        hub.expect(state="running")
        for qos in (0, 1, 2):  # an echo would come before the next message of the other side
            for device, name in ((near, f"{hub.name}/up"), (far, "down")):
                device.publish(name, name.encode(), qos, retain=qos != 1)
                got = [(each.payload, each.qos, each.retain) for each in (near.message(), far.message())]
                assert got == [(name.encode(), qos, qos != 1)] * 2
        hub.expect(forwarded=6, doubtful=0)


@VERSIONS
def test_a_pause_a_change_and_the_deletion(hub: Hub, version: str) -> None:
    keys, sent = {"protocol_version": version, "client_id": "edge"}, numbers(50)
    with hub.mosquitto() as remote, Device(hub.node) as near, Device(remote.address) as far:
        near.subscribe(f"{hub.name}/t/down")
        far.subscribe("t/up")
        hub.set(remote.uri, "t/#", "old", **keys)
        hub.expect(state="running")
        hub.pause()
        for payload in sent:
            near.publish(f"{hub.name}/t/up", payload, 2)
            far.publish("t/down", payload, 2)
        assert far.publish("old", b"x") == "Success"
        hub.set(remote.uri, "t/#", **keys)
        hub.node.api("DELETE", f"links/%2F/mqtt-bridge/{hub.name}/pause")
        assert near.payloads(len(sent)) == far.payloads(len(sent)) == sent
        hub.expect(forwarded=101, dropped=0)  # also the message that waited for the removed filter
        nobody = "No matching subscribers"
        assert far.publish("old", b"x") == near.publish(f"{hub.name}/old", b"x") == nobody
        hub.delete()
        assert wait_for(
            lambda: far.publish("t/x", b"") == near.publish(f"{hub.name}/t/x", b"") == nobody, READY_S_MAX
        )
        with Device(remote.address, "edge", is_persistent=True) as successor:
            assert not successor.is_session_present


@VERSIONS
def test_a_message_of_several_filters_crosses_once(hub: Hub, version: str) -> None:
    with (
        hub.mosquitto("allow_duplicate_messages true") as remote,
        Device(hub.node) as near,
        Device(remote.address) as far,
    ):
        near.subscribe(f"{hub.name}/+/+/down")
        far.subscribe("+/+/up")
        ways = ((near, f"{hub.name}/%s/up"), (far, "%s/down"))
        for device, name in ways:
            device.publish(name % "a/b", b"retained", 2, retain=True)
        hub.set(remote.uri, "a/+/#", "+/b/#", "a/b/+", protocol_version=version)
        hub.expect(state="running")
        for device, name in ways:
            for levels in ("a/b", "a/b", "x/y", "a/y", "x/b"):
                device.publish(name % levels, levels.encode(), 2)
        assert near.payloads(5) == far.payloads(5) == [b"retained", b"a/b", b"a/b", b"a/y", b"x/b"]
        hub.expect(forwarded=10, dropped=0)


def test_the_limits_of_the_remote_broker(hub: Hub) -> None:
    limits = ("max_qos 1", "retain_available false", "max_packet_size 500", "max_inflight_messages 2")
    with hub.mosquitto(*limits) as remote, Device(hub.node) as near, Device(remote.address) as far:
        far.subscribe("#")
        hub.set(remote.uri, direction="out")
        hub.expect(state="running")
        assert "takes at most QoS 1, and retains nothing" in hub.row()["last_error"]
        for payload in (b"first", bytes(500), *numbers(30)):
            near.publish(f"{hub.name}/t", payload, 2, retain=True)
        hub.expect(state="blocked", forwarded=1)
        assert "the limit is 500" in hub.row()["reason"]
        hub.set(remote.uri, direction="out", on_refusal="drop")
        assert far.payloads(31) == [b"first", *numbers(30)]
        hub.expect(state="running", dropped=1)


def test_a_broker_without_persistence_gets_the_retained_messages_again(hub: Hub) -> None:
    with hub.mosquitto() as remote, Device(hub.node) as near:
        near.publish(f"{hub.name}/state", b"on", retain=True)
        hub.set(remote.uri, direction="out")
        hub.expect(forwarded=1)
        remote.kill()
        hub.expect(state="failed")
        remote.start()
        hub.expect(state="running", forwarded=2)
        assert "has lost the bridge's session" in hub.row()["last_error"]
        with Device(remote.address) as far:
            far.subscribe("state")
            assert far.payloads(1) == [b"on"]


@pytest.mark.long
def test_a_ring_with_a_bridge_of_mosquitto_comes_to_rest(hub: Hub) -> None:
    back = ("connection back", f"address {HOST}:{port(hub.node)}", "bridge_protocol_version mqttv50")
    name = f"{hub.name}/t"
    with (
        hub.mosquitto(*back, f'topic # both 1 "" {hub.name}/', "notifications false") as remote,
        Device(hub.node) as near,
    ):
        assert wait_for(lambda: near.publish(f"{hub.name}/ready", b"") == "Success", READY_S_MAX)
        near.subscribe(name)
        hub.set(remote.uri, "t")
        hub.expect(state="running")
        near.publish(name, b"x")
        hub.expect(forwarded=4, dropped=2, pending=0)
        assert not hasattr(near.message().properties, "UserProperty")


@pytest.mark.long
@VERSIONS
def test_a_new_bridge_takes_the_messages_of_a_session_but_not_its_filters(hub: Hub, version: str) -> None:
    with hub.mosquitto() as remote, Device(hub.node) as near, Device(remote.address) as far:
        with Device(remote.address, "edge", is_persistent=True) as predecessor:
            predecessor.subscribe("old/+/x/#")
            predecessor.subscribe("kept")
        near.subscribe(f"{hub.name}/kept")
        for name in ("old/1/x/2/3/4/5", "kept"):
            far.publish(name, b"waited")
        hub.set(remote.uri, "kept", protocol_version=version, client_id="edge")
        assert near.payloads(1) == [b"waited"]
        hub.expect(state="running", dropped=1)
        assert far.publish("old/2/x", b"x") == "No matching subscribers"
