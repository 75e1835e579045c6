"""`warren dump --from-backup` gives the lines that a dump of the running cluster gave at the time of the backup."""

import json
import random
import shlex
from decimal import Decimal
from pathlib import Path
from typing import NamedTuple

import pika
import pytest
from pika.adapters.blocking_connection import BlockingChannel

from integration.backup.commands import api_url, channel_of, succeed, warren
from integration.harness import Cluster, Node
from tests.docs.manual import find_block

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

HOUR_MS = 3_600_000
QUEUES = {
    "plain": {},
    "quorum": {"x-queue-type": "quorum", "x-quorum-priorities": True},
    "priorities": {"x-max-priority": 5},
    "ordered": {"x-order-by": "header:customer"},
    "fair": {"x-fair-by": "header:customer"},
    "expiring": {
        "x-message-ttl": 10 * HOUR_MS,
        "x-dead-letter-exchange": "",
        "x-dead-letter-routing-key": "dead",
    },
    "retaining": {"x-retain-acked": "1h"},
    "stranded": {"x-dead-letter-exchange": "missing"},
    "moved": {},
    "stream": {"x-queue-type": "stream"},
    "moved stream": {"x-queue-type": "stream"},
}
SELECTIONS = [
    *[(name,) for name in (*QUEUES, "dead", "empty")],
    ("plain", "--vhost", "shop"),
    ("plain", "--state", "unacked"),
    ("moved", "--state", "delayed"),
    ("stranded", "--state", "waiting"),
    ("retaining", "--state", "retained"),
    ("ordered", "--header", "customer=1", "--header", "round=1"),
    ("stream", "--header", "customer=2"),
    ("stream", "--count", "33"),
    ("moved stream", "--offset", "12", "--count", "5"),
    ("priorities", "--position", "7"),
]


class Past(NamedTuple):
    """`options` read the backup, and `dumps` are those of the cluster, which has stopped."""

    options: tuple[object, ...]
    dumps: dict[tuple[str, ...], str]
    ids_in_moved: list[str]


def publish(channel: BlockingChannel, queue: str, round_number: int) -> None:
    draw = random.Random(f"{queue} {round_number}")
    for number in range(20):
        headers = {"customer": number % 3, "round": round_number, "price": Decimal("1.10"), "raw": b"\xff"}
        if number % 4 == 3:
            headers["x-delay"] = draw.randrange(HOUR_MS, 2 * HOUR_MS)
        properties = pika.BasicProperties(headers=headers, priority=draw.randrange(6), delivery_mode=2)
        channel.basic_publish("", queue, draw.randbytes(draw.randrange(2000)), properties)


def use(channel: BlockingChannel, queue: str) -> None:
    """Ack a message, reject one, hold one, and give one back."""
    channel.basic_ack(channel.basic_get(queue)[0].delivery_tag)
    channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=False)
    channel.basic_get(queue)
    channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=True)


def move(node: Node, queue: str) -> None:
    shard = 2 if node.api("GET", f"queues/%2F/{queue.replace(' ', '%20')}/move")["shard"] == 1 else 1
    assert node.command("queues", "move", queue, "--to-shard", str(shard)).returncode == 0


@pytest.fixture(scope="module")
def past(tmp_path_factory: pytest.TempPathFactory) -> Past:
    """An encrypted increment."""
    directory = tmp_path_factory.mktemp("past")
    target, key = directory / "backups", directory / "key"
    backup = ("backup", target, "--recipient", succeed("keygen", key).strip())
    with Cluster(directory / "cluster", nodes=1, settings={"shards": 2}) as cluster:
        node = cluster.nodes[0]
        url = {"WARREN_URL": api_url(node)}
        node.api("PUT", "vhosts/shop", {})
        with channel_of(node.url) as channel, channel_of(node.url.replace("%2F", "shop")) as shop:
            for name, arguments in {"dead": {}, "empty": {}, **QUEUES}.items():
                channel.queue_declare(name, durable=True, arguments=arguments)
            shop.queue_declare("plain", durable=True)
            publish(shop, "plain", 7)
            for name in QUEUES:
                publish(channel, name, 0)
            succeed(*backup, variables=url)
            move(node, "moved")
            move(node, "moved stream")
            for name in QUEUES:
                if "stream" not in name:
                    use(channel, name)
                publish(channel, name, 1)
            assert "incremental" in succeed(*backup, variables=url)
            dumps = {each: succeed("dump", each[0], "-", *each[1:], variables=url) for each in SELECTIONS}
            ids = [each["id"] for each in node.api("GET", "queues/%2F/moved/messages")["messages"]]
    return Past(("--from-backup", target, "--identity", key), dumps, ids)


@pytest.mark.parametrize("selection", SELECTIONS, ids=" ".join)
def test_a_backup_gives_the_lines_of_the_live_queue(past: Past, selection: tuple[str, ...]) -> None:
    name, *filters = selection
    assert bool(past.dumps[selection]) == (name != "empty")
    assert succeed("dump", name, "-", *filters, *past.options) == past.dumps[selection]


def test_ids_from_before_and_after_a_move_are_found(past: Past) -> None:
    lines, ids = past.dumps["moved",].splitlines(keepends=True), past.ids_in_moved
    by_ids = [f"--id={each}" for each in ids[::5]]
    assert succeed("dump", "moved", "-", *by_ids, *past.options) == "".join(lines[::5])


def test_an_older_backup_can_be_chosen(past: Past) -> None:
    older = json.loads(succeed("backup", "list", past.options[1], "--json"))[0]["id"]
    assert succeed("dump", "moved", "-", *past.options, "--backup", older).count("\n") == 20


def test_a_purged_queue_comes_back_byte_for_byte(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    steps = find_block("docs/operations/backup.md", "warren load orders.jsonl --to orders")
    target = tmp_path / "backups"
    monkeypatch.chdir(tmp_path)
    with Cluster(tmp_path / "cluster", nodes=1) as cluster, channel_of(cluster.nodes[0].url) as channel:
        url = {"WARREN_URL": api_url(cluster.nodes[0])}
        channel.queue_declare("orders", durable=True)
        channel.queue_declare("own", exclusive=True)
        headers = {"price": Decimal("1.10"), "raw": b"\xff", "large": 1 << 40, "nested": {"list": [1, "two"]}}
        properties = pika.BasicProperties(headers=headers, message_id="7", timestamp=1, delivery_mode=2)
        bodies = [b"", "text ü".encode(), bytes(range(256)), random.Random(1).randbytes(9 << 20)]
        for body in bodies:
            channel.basic_publish("", "orders", body, properties)
        succeed("backup", target, variables=url)
        channel.queue_purge("orders")
        for step in steps.splitlines():
            succeed(*shlex.split(step)[1:], variables=url)
        got = [channel.basic_get("orders", auto_ack=True) for _ in bodies]
        assert [(head.encode(), body) for _, head, body in got] == [
            (properties.encode(), body) for body in bodies
        ]
        assert channel.basic_get("orders")[0] is None
    assert "exclusive" in warren("dump", "own", "-", "--from-backup", target).stderr
