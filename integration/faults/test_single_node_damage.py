"""A node without peers corrects a flipped bit. After wider damage it names the loss, and serves the rest."""

from itertools import product
from pathlib import Path

import pytest

from integration.faults.kept_queue import fill, publish
from integration.harness import PROGRAM, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.disk_damage import flip_bodies, store_of
from integration.nothing_lost import connected
from node.runtime.damage.opening import CHECK_FILE
from node.runtime.processes.directories import directory_of
from node.storage.lmdb.structure import Structure, reading_file
from node.storage.roster_file import read_roster
from tests.storage.damage import flip
from tests.storage.flip_campaign import accept

pytestmark = pytest.mark.long
JOBS = [b"<job %d>" % number for number in range(10)]


def send_jobs(node: Node) -> None:
    with connected(node) as channel:
        channel.confirm_delivery()
        channel.queue_declare("jobs", durable=True)
        for body in JOBS:
            channel.basic_publish("", "jobs", body)


def drain(node: Node, queue: str) -> list[bytes]:
    with connected(node) as channel:
        return list(iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None))


def overwrite(file: Path, text: bytes) -> None:
    data = file.read_bytes()
    assert text in data
    file.write_bytes(data.replace(text, bytes(len(text))))


def accept_loss(cluster: Cluster, *words: str) -> None:
    [node] = cluster.nodes
    node.start()
    assert wait_for(lambda: not node.is_running, READY_S_MAX)
    refusal = node.log().splitlines()[-1]
    assert all(word in refusal for word in words), refusal
    accept(refusal)
    cluster.restart(node)


def test_flipped_bit_that_only_the_replay_meets_costs_nothing(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1) as cluster:
        send_jobs(node := cluster.nodes[0])
        node.stop()
        assert flip_bodies(node, [JOBS[3]])
        cluster.restart(node)
        assert drain(node, "jobs") == JOBS and "restarts to check" in node.log()


DAMAGE_AT_SHUTDOWN = """
import runpy
from node.app import Node
from node.storage.errors import CorruptPage

async def fail(node):
    node._fail(CorruptPage("a page is damaged"))

Node._drain = fail
runpy.run_module("node", run_name="__main__")
"""


def test_damage_during_a_shutdown_is_left_to_the_next_start(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, nodes=1)
    [node] = cluster.nodes
    node.program = ("-c", DAMAGE_AT_SHUTDOWN)
    with cluster:
        send_jobs(node)
        assert node.stop() == 0 and (store_of(node) / CHECK_FILE).exists()
        node.program = PROGRAM
        cluster.restart(node)
        assert drain(node, "jobs") == JOBS and not (store_of(node) / CHECK_FILE).exists()


def test_later_messages_outlive_a_lost_one_and_no_get_takes_another_in_its_place(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1) as cluster:
        send_jobs(node := cluster.nodes[0])
        with connected(node) as channel:
            assert [channel.basic_get("jobs", auto_ack=True)[2] for _ in range(5)] == JOBS[:5]
        publish(node, 2)
        node.kill()
        overwrite(store_of(node) / "journal.0", JOBS[3])
        accept_loss(cluster, "messages confirmed or moved there since", "queue 'jobs' of '/'")
        publish(node, 1)
        assert drain(node, "jobs") == JOBS[:3] + JOBS[4:] and drain(node, "kept") == [b"0", b"1", b"0"]
        assert store_of(node).with_suffix(".damaged").exists()


def test_queue_whose_declaration_is_lost_keeps_its_messages(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1) as cluster:
        with connected(node := cluster.nodes[0]) as channel:
            channel.exchange_declare("hit-by-damage", durable=True)
        send_jobs(node)
        node.kill()
        overwrite(store_of(node) / "journal.0", b"hit-by-damage")
        accept_loss(cluster, "changes of definitions")

        def queues() -> list[tuple[str, int]]:
            return [(each["vhost"], each.get("messages")) for each in node.api("GET", "queues")]

        assert wait_for(lambda: queues() == [("recovered", len(JOBS))], READY_S_MAX), queues()


def test_shard_whose_checkpoint_is_lost_serves_again(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1) as cluster:
        fill(cluster)
        group, [node] = cluster.group_of("kept"), cluster.nodes
        node.stop()
        with reading_file(store := store_of(node)) as file:
            trees = Structure(store, *file)
            rows = [(leaf, cell) for leaf in trees.walk() if leaf.table == b"rows" for cell in leaf.cells]
        for at in next(trees.value_span(*row) for row in rows if row[1].key[3] == group)[:4]:
            flip(store / "data.mdb", at)
        accept_loss(cluster, f"all messages in shard {group}", "queue 'kept'")
        publish(node, 1)
        assert drain(node, "kept") == [b"0"]


def test_flipped_bit_in_an_old_row_of_the_definitions_is_not_guessed(tmp_path: Path) -> None:
    text, arguments = b"hit-by-damage", {"note": "hit-by-damage".rjust(1000)}
    with Cluster(tmp_path, nodes=1) as cluster:
        send_jobs(node := cluster.nodes[0])
        with connected(node) as channel:
            channel.exchange_declare("long", durable=True, arguments=arguments)
        journal = (store := store_of(node)) / "journal.0"
        assert wait_for(lambda: journal.read_bytes().count(text) > 1, READY_S_MAX, 0.5), "no checkpoint"
        node.stop()
        overwrite(journal, text)
        with reading_file(store) as file:
            trees = Structure(store, *file)
            rows = [(leaf, cell) for leaf in trees.walk() if leaf.table == b"rows" for cell in leaf.cells]
            spans = [trees.value_span(*row) for row in rows if text in trees.value(row[1])]
        for span in spans:
            flip(store / "data.mdb", span[900])
        before = (store / "data.mdb").read_bytes()
        node.start()
        assert wait_for(lambda: not node.is_running, READY_S_MAX)
        refusal = node.log().splitlines()[-1]
        assert "the checkpoint of the definitions is lost" in refusal and "from a backup" in refusal
        assert all(before[span[900]] == (store / "data.mdb").read_bytes()[span[900]] for span in spans)


@pytest.mark.parametrize("process", [1, 2])
def test_node_of_two_processes_names_a_loss_and_serves_the_rest(tmp_path: Path, process: int) -> None:
    """The second process also loses its copy of the definitions."""
    settings = {"shards": 4, "cluster_port_step": 5, "processes": 2, "cluster_secret": None, "peers": None}
    with Cluster(tmp_path, 1, settings) as cluster:
        [node], names = cluster.nodes, ["in1", "in2"]

        def shards_of(voter: int) -> list[int]:
            stored = read_roster(node.home / "data")
            assert stored is not None
            return [
                shard for shard, each in enumerate(stored.roster.placements) if shard and each.leader == voter
            ]

        assert wait_for(lambda: shards_of(2), READY_S_MAX)
        cluster.wait_settled()
        with connected(node) as channel:
            channel.confirm_delivery()
            for voter, name in enumerate(names, 1):
                channel.queue_declare(name, durable=True)
                if cluster.group_of(name) not in (shards := shards_of(voter)):
                    assert node.command("queues", "move", name, "--to-shard", str(shards[0])).returncode == 0
            channel.exchange_declare("hit-by-damage", durable=True)
            for body, name in product(JOBS[:3], names):
                channel.basic_publish("", name, name.encode() + body)
        node.stop()
        hit = names[process - 1]
        for text in [hit.encode() + JOBS[1], b"hit-by-damage"][:process]:
            overwrite(directory_of(node.home / "data", process) / "store" / "data.mdb", text)
        node.start()
        assert wait_for(lambda: not node.is_running, READY_S_MAX)
        accept(node.log())
        cluster.restart(node)
        publish(node, 1)
        node.stop()
        cluster.restart(node)
        assert drain(node, "kept") == [b"0"]
        for name in names:
            assert drain(node, name) == [name.encode() + body for body in JOBS[: 3 : 1 + (name == hit)]]
