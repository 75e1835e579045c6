"""MQTT.js under Node, and in Chromium as a part of the example greenhouse."""

import shutil
import subprocess
from pathlib import Path

import pytest

from integration.examples.programs import EXAMPLES, Watched, install_modules, served, twice
from integration.harness import HOST, READY_S_MAX
from integration.mqtt.cluster import MqttCluster, port
from integration.mqtt.device import Device
from integration.page.browser import CHROMIUM, WITHOUT_NETLINK, needs_browser
from tests.docs.manual import find_block

pytestmark = pytest.mark.skipif(not shutil.which("npm"), reason="there is no npm")


def run(script: str, *arguments: str) -> None:
    install_modules()
    command = [*WITHOUT_NETLINK, "node", str(Path(__file__).parent / script), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=READY_S_MAX)
    assert done.stdout == "done\n", done.stderr


@pytest.mark.parametrize("version", ["4", "5"], ids=["3.1.1", "5"])
def test_bursts_keep_their_order_from_websocket_to_tcp(cluster: MqttCluster, version: str) -> None:
    first, second, _ = cluster.nodes
    run(
        "mqtt_js.mjs", version, f"mqtt://{HOST}:{port(first)}", f"ws://{HOST}:{port(second, 'web_mqtt')}/mqtt"
    )


def test_example_of_the_manual_resumes_its_session(
    cluster: MqttCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install_modules()
    monkeypatch.setenv("NODE_PATH", str(EXAMPLES / "node_modules"))
    program = find_block("docs/mqtt.md", "mqtt.connect(")
    script = tmp_path / "door.js"
    script.write_text(program.replace("[1883, 1884, 1885]", str([port(node) for node in cluster.nodes])))
    with Watched("", str(script)) as door, Device(cluster.nodes[2]) as publisher:
        assert door.first == "subscribed"
        Device(cluster.nodes[0], "door-17", is_persistent=True).close()  # ends its connection
        publisher.publish("doors/17/lock", b"open")
        assert door.line() == "doors/17/lock: open"


@needs_browser
def test_greenhouse(cluster: MqttCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    first, second, third = cluster.nodes
    monkeypatch.setenv("MQTT_URL", f"mqtt://{HOST}:{port(first)}")
    for _ in twice(third.url, "greenhouse.readings"):
        with (
            Watched(second.url, "greenhouse/worker.py") as worker,
            Watched(first.url, "greenhouse/sensor.py", "tomatoes", "31") as sensor,
            served(EXAMPLES) as site,
        ):
            assert (worker.first, sensor.first) == ("waiting for readings", "tomatoes connects: Success")
            assert worker.line() == "tomatoes has 31 °C: window open"
            page = f"{site}/greenhouse/?broker=ws://{HOST}:{port(third, 'web_mqtt')}/ws"
            run("greenhouse.mjs", str(CHROMIUM), page, str(sensor.pid))
