"""The manual's commands and sessions that need a running node, and that no test of their feature runs."""

import json
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path
from queue import Queue

import pika
import pytest

from integration.docs.shell import Shell
from integration.harness import ANSWER_S_MAX, HOST, Node, wait_for
from integration.mqtt.cluster import MqttCluster, port
from integration.mqtt.device import Device
from integration.mqtt.mosquitto import Mosquitto
from tests.backup.s3_server import ABSENT, BUCKET, find, s3_server
from tests.docs.manual import find_block, find_blocks

HTTPS_OFFSET = 4000
DURABLE = {"durable": True}
needs_mosquitto = pytest.mark.skipif(not shutil.which("mosquitto_sub"), reason="mosquitto is not installed")


class Shop(MqttCluster):
    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        super()._write(node, {"https": f"{HOST}:{node.amqp + HTTPS_OFFSET}", **settings})


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with Shop(tmp_path_factory.mktemp("shop"), {"cluster_name": "shop", "shards": 2}, nodes=1) as cluster:
        yield cluster


@pytest.fixture
def node(shop: Shop) -> Iterator[Node]:
    """Each test finds it without the queues, policies and users of the one before."""
    (node,) = shop.nodes
    yield node
    for kind in ("policies", "operator-policies", "queues"):
        for each in node.api("GET", f"{kind}/%2F"):
            if not each.get("exclusive") and not each["name"].startswith("mqtt-"):
                node.api("DELETE", f"{kind}/%2F/{each['name']}")
    for user in node.api("GET", "users"):
        if user["name"] != "guest":
            node.api("DELETE", f"users/{user['name']}")


@pytest.fixture
def shell(node: Node, tmp_path: Path) -> Shell:
    http = f"{HOST}:{node.http}"
    places = {
        "mq.example.com:15671": f"{HOST}:{node.amqp + HTTPS_OFFSET}",
        "warren.example.com:1883": f"{HOST}:{port(node)}",
        **{f"{host}:15672": http for host in ("warren.example.com", "10.0.0.1", "localhost")},
        "mosquitto_sub": f"mosquitto_sub -h {HOST} -p {port(node)}",
    }
    return Shell(tmp_path, {"WARREN_URL": f"http://guest:guest@{http}"}, places)


def add_administrator(node: Node, name: str, password: str) -> None:
    node.api("PUT", f"users/{name}", {"password": password, "tags": "administrator"})
    node.api("PUT", f"permissions/%2F/{name}", dict.fromkeys(("configure", "write", "read"), ".*"))


def publish(node: Node, queue: str, count: int, **properties: object) -> None:
    with pika.Connection(pika.URLParameters(node.url)) as connection:
        channel = connection.channel()
        for _ in range(count):
            channel.basic_publish("", queue, b"x" * 2048, pika.BasicProperties(**properties))
        channel.queue_declare(queue, passive=True)


def await_messages(node: Node, queue: str, count: int) -> None:
    assert wait_for(lambda: node.api("GET", f"queues/%2F/{queue}")["messages"] == count, ANSWER_S_MAX)


@pytest.mark.parametrize(
    ("queue", "block"),
    [
        ("postings", find_block("docs/concepts/order-by-key.md", "warren policies set by-account")),
        ("orders", find_block("docs/concepts/replay.md", "warren policies set keep")),
        ("imports", find_block("docs/concepts/task-queues.md", "warren queues change imports")),
        ("imports", find_block("docs/concepts/task-queues.md", "warren policies set imports")),
        ("refresh", find_block("docs/concepts/task-queues.md", "warren policies set refresh")),
        ("celery", find_block("docs/guide/celery.md", "warren policies set per-task")),
    ],
    ids=["order-by-key", "replay", "fair-change", "fair-policy", "run-once-more", "celery"],
)
def test_setting_takes_effect_on_its_queue(node: Node, shell: Shell, queue: str, block: str) -> None:
    node.api("PUT", f"queues/%2F/{queue}", DURABLE)
    assert f"changed queue '{queue}'" in shell.run(block)


def test_operator_policy_bounds_each_stream(node: Node, shell: Shell) -> None:
    node.api("PUT", "queues/%2F/events", DURABLE | {"arguments": {"x-queue-type": "stream"}})
    shell.run(find_block("docs/concepts/streams.md", "warren policies set stream-size"))
    assert node.api("GET", "queues/%2F/events")["effective_policy_definition"] == {"max-length-bytes": 10**10}


def test_contexts_lead_to_their_clusters(shop: Shop, node: Node, shell: Shell) -> None:
    add_administrator(node, "anna", "secret")
    node.api("PUT", "vhosts/old", {})
    shutil.copy(shop.ca.file, shell.folder / "ca.pem")
    (shell.folder / "test.password").write_text("secret\n")
    del shell.variables["WARREN_URL"]
    listed = shell.run(find_block("docs/operations/contexts.md", "warren context add prod"), typed="secret\n")
    assert "prod" in listed and "test" in listed
    shell.variables["WARREN_CONTEXT"] = "prod"
    shell.play(find_block("docs/operations/contexts.md", "$ warren vhosts delete old"))


def test_url_leads_to_the_node(node: Node, shell: Shell) -> None:
    add_administrator(node, "anna", "secret")
    node.api("PUT", "queues/%2F/orders", DURABLE)
    shell.variables["WARREN_URL"] = "which the page replaces"
    assert "orders" in shell.run(find_block("docs/reference/cli.md", "export WARREN_URL") + "warren queues")
    assert '"orders"' in shell.run(find_block("docs/reference/http-api.md", "curl -u guest:guest"))


def test_queue_is_shown(node: Node, shell: Shell) -> None:
    """The page's cluster has three nodes, and its messages have waited for minutes."""
    node.api(
        "PUT", "policies/%2F/small", {"pattern": "^imports$", "definition": {"max-length-bytes": 10 << 30}}
    )
    node.api("PUT", "queues/%2F/imports", DURABLE | {"arguments": {"x-message-ttl": 5_400_000}})
    publish(node, "imports", 100)
    await_messages(node, "imports", 100)
    shell.places |= {"on n1, n2, n3": "on n1", "4 min old": "... old"}
    shell.play(find_block("docs/operations/messages.md", "$ warren queues show imports"))


def test_keys_of_a_queue_are_sampled(node: Node, shell: Shell) -> None:
    node.api("PUT", "queues/%2F/imports", DURABLE)
    publish(node, "imports", 1800, headers={"customer": "ann"})
    publish(node, "imports", 200, headers={"customer": "bob"})
    await_messages(node, "imports", 2000)
    shell.play(find_block("docs/operations/messages.md", "$ warren queues keys imports"))


def test_policy_tells_why_it_does_not_apply(node: Node, shell: Shell) -> None:
    node.api("PUT", "queues/%2F/imports", DURABLE)
    node.api("PUT", "policies/%2F/house-rules", {"pattern": ".*", "definition": {"delivery-limit": 20}})
    shell.play(find_block("docs/operations/policies.md", "$ warren policies set imports"))


def test_expired_message_is_traced(node: Node, shell: Shell) -> None:
    node.api("PUT", "queues/%2F/offers", DURABLE)
    publish(node, "offers", 1, message_id="offer-9", expiration="1")
    assert wait_for(lambda: "expired" in node.command("trace", "offer-9").stdout, ANSWER_S_MAX)
    shell.play(find_block("docs/operations/tracing.md", "$ warren trace offer-9"))


def test_rule_follows_the_messages_of_an_exchange(node: Node, shell: Shell) -> None:
    node.api("PUT", "exchanges/%2F/shop", DURABLE | {"type": "topic"})
    node.api("PUT", "queues/%2F/orders", DURABLE)
    node.api("POST", "bindings/%2F/e/shop/q/orders", {"routing_key": "#"})
    shell.run(find_block("docs/operations/tracing.md", "warren trace --follow"))
    with pika.Connection(pika.URLParameters(node.url)) as connection:
        connection.channel().basic_publish("shop", "orders.new", b"", pika.BasicProperties(message_id="o-1"))
    assert wait_for(lambda: "published" in node.command("trace", "o-1").stdout, ANSWER_S_MAX)


def test_disks_shrink_and_a_bundle_is_made(shell: Shell) -> None:
    assert "n1" in shell.run(find_block("docs/operations/troubleshooting.md", "warren disks shrink"))
    shell.run(find_block("docs/operations/troubleshooting.md", "warren debug-bundle"))
    assert (shell.folder / "warren-debug.zip").stat().st_size


def test_user_of_a_standby_is_added(node: Node, shell: Shell) -> None:
    shell.run(
        find_block("docs/operations/standby.md", "warren users add follower"), typed="a good password\n"
    )
    assert node.api("GET", "users/follower")["tags"] == ["standby"]


def test_events_are_received(node: Node) -> None:
    printed: Queue[dict[str, object]] = Queue()
    with pika.Connection(pika.URLParameters(node.url)) as connection:
        program = find_block("docs/reference/events.md", "amq.rabbitmq.event")
        exec(program, {"channel": connection.channel(), "print": printed.put})
        node.api("PUT", "queues/%2F/orders", DURABLE)
        while printed.get(timeout=ANSWER_S_MAX)["name"] != "orders":
            pass


def test_shovel_speaks_amqp_10(node: Node) -> None:
    """The node itself stands in for Artemis, without TLS."""
    block = find_block("docs/operations/links.md", '"dest-protocol": "amqp10"')
    node.api("PUT", "vhosts/artemis", {})
    node.api("PUT", "permissions/artemis/guest", dict.fromkeys(("configure", "write", "read"), ".*"))
    node.api("PUT", "queues/%2F/orders", DURABLE)
    node.api("PUT", "queues/artemis/orders", DURABLE)
    own = f"amqp://guest:guest@{HOST}:{node.amqp}/artemis"
    value = json.loads(block.replace("amqps://user:password@artemis.example.com", own))
    assert value["dest-uri"] == own
    node.api("PUT", "parameters/shovel/%2F/out", {"value": value})
    try:
        publish(node, "orders", 3)
        assert wait_for(lambda: node.api("GET", "queues/artemis/orders")["messages"] == 3, ANSWER_S_MAX)
    finally:
        node.api("DELETE", "parameters/shovel/%2F/out")
        node.api("DELETE", "vhosts/artemis")


@pytest.mark.skipif(not find(), reason=ABSENT)
def test_backup_goes_to_s3(shell: Shell) -> None:
    with s3_server(shell.folder / "s3") as variables:
        shell.variables |= variables
        shell.places |= {f"{name}=...": f"{name}={value}" for name, value in variables.items()}
        shell.places["my-bucket"] = BUCKET
        shell.run(find_block("docs/operations/backup.md", "export AWS_ACCESS_KEY_ID"))
        assert len(json.loads(shell.run("warren backup list s3://my-bucket/warren --json"))) == 1


@needs_mosquitto
def test_sessions_and_topics_of_mqtt_are_shown(shell: Shell) -> None:
    printed = shell.run("".join(find_blocks("docs/operations/mqtt.md", "sh")))
    assert "home/hall/lamp" in printed and "seconds" in printed


@needs_mosquitto
def test_device_may_publish_only_to_its_own_topics(node: Node, shell: Shell) -> None:
    shell.run(find_block("docs/mqtt.md", "warren users add fleet"))
    shell.run(find_block("docs/mqtt.md", "warren topic-permissions set fleet"))
    send = f"mosquitto_pub -h {HOST} -p {port(node)} -u fleet -P 'a good password' -i car-1 -q 1 -m on -t"
    shell.run(f"{send} cars/car-1/lamp; ! {send} cars/car-2/lamp")


@needs_mosquitto
def test_users_of_mosquitto_are_imported(node: Node, shell: Shell) -> None:
    add_administrator(node, "admin", "password")
    shell.places["/etc/mosquitto/"] = ""
    shell.run("mosquitto_passwd -c -b passwd ann secret; printf 'user ann\\ntopic home/#\\n' > acl")
    shell.run(find_block("docs/migrating-from-mosquitto.md", "warren mqtt import"))
    shell.run(f"mosquitto_pub -h {HOST} -p {port(node)} -u ann -P secret -q 1 -m on -t home/lamp")


@needs_mosquitto
def test_bridge_of_mosquitto_brings_a_retained_message(node: Node, shell: Shell) -> None:
    shell.run(find_block("docs/migrating-from-mosquitto.md", "warren users add bridge"))
    bridge = shell.localize(find_block("docs/migrating-from-mosquitto.md", "connection warren"))
    assert f"address {HOST}:" in bridge
    with Mosquitto(shell.folder, bridge) as old, Device(old.address) as sender, Device(node) as receiver:
        receiver.subscribe("garden/pump")
        sender.publish("garden/pump", b"on", retain=True)
        assert receiver.payloads(1) == [b"on"]
