"""The moments at which the power goes. After a cut, each does only what an operator would: start, and ask again."""

import random
import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from integration.backup.commands import api_url, channel_of
from integration.harness import ANSWER_S_MAX, HOST, PROGRAM, Node
from integration.helpers.disk_damage import store_of
from integration.power.rack import QUEUES, Rack
from node.storage import fsync
from tests.compatibility.releases import NEWEST, program_or_skip

LOAD_MESSAGES, LOAD_SIZES = 400, (10, 900, 9000, 1 << 20)
"""Together more than the journal holds, so that it is flushed into LMDB and written again."""
STREAM_MESSAGES, STREAM_SIZES = 120, (1 << 20, 900, 600_000, 1 << 20)


def first_start(rack: Rack, count: int) -> None:
    nodes = rack.cluster("main", count, default_vhost="configured").nodes

    def work() -> None:
        rack.serve(nodes)
        rack.publish(nodes[0])

    rack.interrupt(work, steps=45 * count)
    rack.check(nodes)
    rack.until(nodes, lambda: nodes[0].api("GET", "permissions/configured/guest"))


def load(rack: Rack, count: int) -> None:
    nodes = _fill(rack, rack.cluster("main", count).nodes)

    def work() -> None:
        rack.serve(nodes)
        share = max(1, (LOAD_MESSAGES - sum(map(len, rack.confirmed.values()))) // 3)
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(lambda node: rack.publish(node, share, sizes=LOAD_SIZES), (nodes * 3)[:3]))

    rack.interrupt(work, steps=LOAD_MESSAGES // 10 + 10 * count)
    rack.check(nodes)


def stream(rack: Rack, count: int) -> None:
    """Its large messages bypass the journal, while those of the queues go through it."""
    nodes = _fill(rack, rack.cluster("main", count).nodes)
    confirmed: list[bytes] = []

    def write_stream() -> None:
        with channel_of(nodes[0].url) as channel:
            channel.queue_declare("log", durable=True, arguments={"x-queue-type": "stream"})
            while len(confirmed) < STREAM_MESSAGES:
                body = random.Random(len(confirmed)).randbytes(
                    STREAM_SIZES[len(confirmed) % len(STREAM_SIZES)]
                )
                channel.basic_publish("", "log", body)
                confirmed.append(body)
                rack.step("a confirm of the stream")

    def work() -> None:
        rack.serve(nodes)
        with ThreadPoolExecutor(1) as pool:
            writing = pool.submit(write_stream)
            rack.publish(nodes[-1], sizes=(10, 900))
            writing.result()

    rack.interrupt(work, steps=STREAM_MESSAGES)
    rack.check(nodes)
    with channel_of(nodes[-1].url) as channel:
        stored = channel.queue_declare("log", passive=True).method.message_count
        channel.basic_qos(prefetch_count=stored)
        deliveries = channel.consume(
            "log", arguments={"x-stream-offset": "first"}, inactivity_timeout=ANSWER_S_MAX
        )
        assert list(dict.fromkeys([next(deliveries)[2] for _ in range(stored)])) == confirmed
    assert b"direct_commits" in (store_of(nodes[0]) / "data.mdb").read_bytes(), (
        "nothing has bypassed the journal"
    )


def join(rack: Rack, count: int) -> None:
    *founders, joiner = nodes = rack.cluster("main", count + 1).nodes
    peers = ",".join(f"{node.name}={HOST}:{node.cluster}" for node in founders)
    for node in nodes:
        line = f'seeds = "{HOST}:{founders[0].cluster}"' if node is joiner else f'peers = "{peers}"'
        node.file.write_text(re.sub(r"(?m)^peers = .*", line, node.file.read_text()))
    _fill(rack, founders)

    def work() -> None:
        rack.serve(nodes)
        rack.publish(joiner)
        rack.command("nodes", "--wait", "--url", api_url(joiner))

    rack.interrupt(work, steps=35 + 8 * count)
    rack.check(nodes)
    assert len(joiner.status()["members"]) == len(nodes)


def upgrade(rack: Rack, count: int) -> None:
    nodes = rack.cluster("main", count).nodes
    old = program_or_skip(NEWEST)
    for node in nodes:
        node.program = old
    rack.rehearse(lambda: (rack.serve(nodes), rack.publish(nodes[0])))

    def work() -> None:
        rack.serve(nodes)
        for node in nodes:
            if node.program == old:
                node.program = PROGRAM
                rack.stop(node)
                rack.serve(nodes)
            rack.publish(node)
        rack.until(nodes, lambda: not any(node.status()["alarms"] for node in nodes))

    rack.interrupt(work, steps=15 * count)
    rack.check(nodes)


def resync(rack: Rack, count: int) -> None:
    nodes = _fill(rack, rack.cluster("main", count).nodes)
    rack.damaged = node = nodes[-1]
    rack.stop(node)
    fsync.remove(store_of(node) / "journal.9")

    def work() -> None:
        rack.serve(nodes)
        rack.publish(node)
        rack.until(nodes, lambda: not store_of(node).with_suffix(".damaged").exists())

    rack.interrupt(work, steps=30)
    rack.check(nodes)
    assert node.log().count("and keeps") <= 1, "the new store was quarantined too"


def move(rack: Rack, count: int) -> None:
    """It writes only to the journal, so its steps are the changes that the API shows."""
    nodes = _fill(rack, rack.cluster("main", count).nodes)
    rack.publish(nodes[0], 40, sizes=LOAD_SIZES)

    def shards() -> dict[str, int]:
        return {queue["name"]: queue["shard"] for queue in nodes[0].api("GET", "queues")}

    targets = {queue: 3 - shard for queue, shard in shards().items()}

    seen: set[str] = set()

    def has_arrived(queue: str) -> bool:
        path = f"queues/%2F/{queue}/move"
        state = nodes[0].api("GET", path)
        if state["move"] is None and state["shard"] != targets[queue]:
            state = nodes[0].api("POST", path, {"shard": targets[queue]})
        progress = state["move"] and (state["move"]["state"], state["move"]["percent"])
        if (step := f"{queue} in shard {state['shard']}, moving: {progress}") not in seen:
            seen.add(step)
            rack.step(step)
        return progress is None

    def work() -> None:
        rack.serve(nodes)
        for queue in QUEUES:
            rack.until(nodes, partial(has_arrived, queue))

    rack.interrupt(work, steps=10)
    rack.check(nodes)
    assert shards() == targets


def backup(rack: Rack, count: int) -> None:
    """The target loses power too. Each backup replaces an earlier one, and one of them is always whole."""
    nodes = _fill(rack, rack.cluster("main", count).nodes)
    target = rack.disk(rack.directory / "target") / "backups"
    command = ("backup", target, "--keep", 1, "--url", api_url(nodes[0]))
    rack.command(*command)

    def work() -> None:
        rack.command("backup", "verify", target)
        rack.serve(nodes)
        rack.publish(nodes[0])
        rack.command(*command)

    rack.rehearse(lambda: rack.command("backup", "verify", target))
    rack.interrupt(work, steps=45)
    restored = rack.cluster("restored", 1).nodes
    rack.command("restore", target, "--config", restored[0].file)
    rack.check(restored)


def restore(rack: Rack, count: int) -> None:
    (source,), target = rack.cluster("source", 1).nodes, rack.directory / "backups"
    rack.serve([source])
    rack.publish(source)
    rack.command("backup", target, "--url", api_url(source))
    rack.stop(source)
    nodes = rack.cluster("main", count).nodes

    def work() -> None:
        rack.serve(nodes)
        rack.publish(nodes[-1])
        rack.command("nodes", "--wait", "--url", api_url(nodes[0]))

    rack.interrupt(lambda: rack.command("restore", target, "--config", nodes[0].file), steps=30)
    rack.interrupt(work, steps=25 + 35 * count)
    rack.check(nodes)


def promotion(rack: Rack, count: int) -> None:
    """Both sites lose power, during the first copy and during a planned switch."""
    (primary,) = _fill(rack, rack.cluster("primary", 1).nodes)
    nodes = rack.cluster("main", count, standby_of=api_url(primary)).nodes
    url = ("--url", api_url(nodes[0]))

    def follow() -> None:
        rack.serve([primary])
        rack.start(nodes)
        rack.command("standby", "status", "--wait", *url)
        rack.publish(primary)

    def promote() -> None:
        both = [primary, *nodes]
        rack.start(both)
        rack.until(both, lambda: all(node.api("GET", "standby") for node in both))
        rack.command("standby", "promote", "--wait-for-replicas", *url)
        rack.serve(nodes)
        rack.publish(nodes[-1])

    rack.interrupt(follow, steps=35 + 20 * count)
    rack.interrupt(promote, steps=40 + 20 * count)
    rack.check(nodes)


def _fill(rack: Rack, nodes: list[Node]) -> list[Node]:
    """Start a cluster and publish. A restart follows, so that its steps do not draw the later cuts."""
    rack.serve(nodes)
    rack.publish(nodes[0])
    rack.cut()
    rack.rehearse(lambda: rack.serve(nodes))
    return nodes
