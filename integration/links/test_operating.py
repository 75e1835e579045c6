"""Links as an operator meets them: the command line, the log, metrics, the alarm, limits, and a node that stops."""

import re
import shlex
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from prometheus_client.parser import text_string_to_metric_families

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from integration.links.shovels import await_link, fill, shovel
from integration.nothing_lost import connected
from node.cli.main import main
from node.management.alarms.links import STALLED_S_MAX
from node.net.tls.ca import CertificateAuthority
from tests.docs.manual import find_block

Warren = Callable[..., str]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """It has no port for MQTT, and may dial nobody."""
    with Cluster(tmp_path_factory.mktemp("links"), nodes=1, settings={"link_targets": "none"}) as cluster:
        yield cluster.nodes[0]
        assert "Traceback" not in cluster.nodes[0].log()


@pytest.fixture
def warren(node: Node, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Warren:
    def run(line: str, code: int = 0) -> str:
        result = main(shlex.split(line))
        output = "".join(capsys.readouterr())
        assert result == code, output
        return output

    monkeypatch.setenv("WARREN_URL", f"http://guest:guest@{HOST}:{node.http}")
    return run


def metrics_of(node: Node, link: str) -> dict[str, Any]:
    with urllib.request.urlopen(f"http://{HOST}:{node.http}/metrics/queues") as answer:
        families = text_string_to_metric_families(answer.read().decode())
    samples = [each for family in families for each in family.samples if each.labels.get("link") == link]
    return {each.name.removeprefix("warren_link_"): each.labels.get("state", each.value) for each in samples}


def test_commands_of_the_manual(warren: Warren) -> None:
    block = find_block("docs/operations/links.md", "warren links add-shovel archive")
    outputs = [warren(line.removeprefix("warren ")) for line in block.splitlines()]
    assert outputs[-1] == "shovel archive deleted\n"


def test_blocked_shovel_shows_its_lag_and_its_reason(node: Node, warren: Warren) -> None:
    name = 'a "b"/ü\\'
    fill(node, "lost", 3)
    warren(f"links add-shovel '{name}' --from-queue lost --to-exchange amq.direct --to-key found")
    reason = await_link(node, name, state="blocked", lag=3)["reason"]
    assert re.search(rf"blocked +0.0 +3 +0 +{re.escape(reason)}", warren("links"))
    assert {"state": "blocked", "lag_messages": 3}.items() <= metrics_of(node, name).items()
    assert wait_for(lambda: reason in node.log(), ANSWER_S_MAX)
    warren(f"links pause '{name}'")
    await_link(node, name, state="paused")
    assert re.search(r"paused +0.0 +3 +0", warren("links"))
    warren("queues declare found")
    node.api("POST", "bindings/%2F/e/amq.direct/q/found", {"routing_key": "found"})
    warren(f"links resume '{name}'")
    await_link(node, name, forwarded=3)
    assert {"state": "running", "forwarded_total": 3}.items() <= metrics_of(node, name).items()


def test_refused_target_is_named_without_its_password(node: Node, warren: Warren, tmp_path: Path) -> None:
    (tmp_path / "uri").write_text(f"amqp://u:hush@{HOST}:{node.amqp}\r\n\r\n", "utf-8-sig")
    warren(f"links add-shovel far --from-queue far --to @{tmp_path}/uri")
    assert "link_targets" in await_link(node, "far", state="failed")["reason"]
    assert wait_for(lambda: "link_targets" in node.log(), ANSWER_S_MAX)
    assert "hush" not in warren("links") + warren("links show far") + warren("links --json") + node.log()


def test_bridge_needs_no_port_for_mqtt(node: Node, warren: Warren) -> None:
    warren("vhosts add cloud")
    warren("links add-bridge up --uri mqtt:///cloud --out 'heat/#' --remote-prefix site/")
    warren("queues declare heat --vhost cloud")
    node.api("POST", "bindings/cloud/e/amq.topic/q/heat", {"routing_key": "site.heat.1"})
    await_link(node, "up", state="running")
    with connected(node) as channel:
        channel.basic_publish("amq.topic", "heat.1", b"21")
    assert wait_for(lambda: node.api("GET", "queues/cloud/heat")["messages"] == 1, ANSWER_S_MAX)


def test_an_address_makes_an_end_speak_amqp10(node: Node, warren: Warren) -> None:
    fill(node, "near", 3)
    fill(node, "beyond", 0)
    warren("links add-shovel ten --from-address /queues/near --to-address /queues/beyond")
    await_link(node, "ten", forwarded=3)
    assert "address /queues/beyond" in warren("links show ten")
    (status,) = [each for each in node.api("GET", "shovels") if each["name"] == "ten"]
    assert (status["src_protocol"], status["src_address"]) == ("amqp10", "/queues/near")
    assert (status["dest_protocol"], status["dest_address"]) == ("amqp10", "/queues/beyond")
    warren("links delete ten")


def test_mistakes_get_one_line(node: Node, warren: Warren) -> None:
    warren("links add-shovel twin --from-queue a --to-queue b")
    warren(f"links add-upstream twin --uri {node.url}")
    warren("queues declare fed")
    warren("policies set fed ^fed federation-upstream=twin")
    await_link(node, "fed")
    for line, text in (
        ("add-shovel twin --from-queue a --to-queue c", "add --replace"),
        ("add-shovel s --from-queue a", "name a destination"),
        ("add-shovel s --from-queue a --to-queue b --to-key k", "is for an exchange"),
        ("add-shovel s --from-queue a --to-address b --to-key k", "remove it, or --to-address"),
        ("add-shovel s --from-queue a --to http://u:hush@h", "scheme must be amqp"),
        ("add-shovel s --from-queue a --to-queue b --set colour=1", "colour"),
        ("add-bridge b --uri mqtt:///cloud", "name the topics"),
        ("pause twin", "add --kind shovel or --kind upstream"),
        ("delete fed", "name its upstream, 'twin'"),
        ("restart nobody", "there is no shovel, upstream or bridge 'nobody'"),
        ("show twin --vhost nowhere", "virtual host"),
    ):
        (answer,) = warren(f"links {line}", 1).splitlines()
        assert text in answer and "hush" not in answer
    assert warren("links delete twin --kind upstream") == "upstream twin deleted\n"
    assert warren("links add-shovel twin --from-queue a --to-queue c --replace") == "shovel twin replaced\n"


def test_local_end_is_no_way_to_a_loopback_user(node: Node) -> None:
    shovel(node, "guest", dest_uri="amqp://guest:guest@/%2F", dest_queue="other")
    assert "ACCESS_REFUSED" in await_link(node, "guest", state="failed")["reason"]


def test_local_end_obeys_the_quota_of_its_vhost(node: Node, warren: Warren) -> None:
    warren("vhosts add small")
    node.api("PUT", "vhost-limits/small/max-stored-bytes", {"value": 1000})
    shovel(node, "big", dest_uri="amqp:///small", dest_queue="big")

    def is_blocked() -> bool:
        fill(node, "big", 1, 2000)
        return "blocks its publishers" in await_link(node, "big")["reason"]

    assert wait_for(is_blocked, ANSWER_S_MAX)
    node.api("DELETE", "vhost-limits/small/max-stored-bytes")
    await_link(node, "big", state="running", lag=0)


@pytest.mark.long
def test_node_that_stops_finishes_what_its_link_has_sent_over_tls(tmp_path: Path) -> None:
    """A link saves its count every few seconds and when it stops, so only a graceful stop leaves it exact."""
    authority, count = CertificateAuthority(tmp_path), 400
    certificate, key = authority.make("node", [HOST])
    cluster = Cluster(
        tmp_path, nodes=1, settings={"tls_certificate_file": str(certificate), "tls_key_file": str(key)}
    )
    node = cluster.nodes[0]
    address = f"{HOST}:{node.amqp + 3000}"
    node.file.write_text(f'{node.file.read_text()}amqps = "{address}"\n')
    with cluster:
        fill(node, "in", count)
        uri = f"amqps://{address}?cacertfile={authority.file}"
        shovel(node, "in", dest_uri=uri, dest_queue="out", src_prefetch_count=2)
        assert wait_for(lambda: await_link(node, "in")["forwarded"], ANSWER_S_MAX)
        assert node.stop() == 0
        cluster.restart(node)
        await_link(node, "in", forwarded=count, doubtful=0, lag=0)
        assert cluster.counts("out", node) == (count, 0)
        assert "Traceback" not in node.log()


@pytest.mark.long
def test_alarm_of_a_node_with_two_processes_blocks_nobody(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, settings={"processes": 2}) as cluster:
        node, names = cluster.nodes[0], [f"s{number}" for number in range(12)]
        for name in names:
            fill(node, name, 1)
            shovel(node, name, dest_exchange="amq.fanout")
        assert wait_for(lambda: node.metric("warren_links_stalled") == len(names), 3 * STALLED_S_MAX, 1)
        assert wait_for(lambda: "alarm link_stalled" in node.log(), ANSWER_S_MAX)
        assert all(metrics_of(node, name)["state"] == "blocked" for name in names)
        assert node.command("links").stdout.count("blocked, stalled") == len(names)
        assert node.metric("warren_alarm") == node.metric("warren_ready") == 1
        fill(node, "all", 1)
        node.api("POST", "bindings/%2F/e/amq.fanout/q/all", {})
        assert wait_for(lambda: not node.metric("warren_alarm"), ANSWER_S_MAX)
        assert node.api("GET", "queues/%2F/all")["messages"] == 1 + len(names)
        assert node.stop() == 0
        assert "Traceback" not in node.log()
