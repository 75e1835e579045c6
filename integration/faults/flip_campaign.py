"""Flips random bits in the data directories of real nodes, stopped and running, alone and in a cluster.

`python -m integration.faults.flip_campaign 1-200` prints the outcomes of these seeds. Each seed is a round that begins
with the same data. It hits one kind of place in a store, and small files beside it. Then clients write and read, and do
so again after a restart. The campaign acts as a service manager and as an operator: it starts a node that has ended,
and accepts a loss that the node names.
"""

import argparse
import random
import re
import shutil
import subprocess
import sys
import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pika.exceptions

from integration.faults.known_messages import QUEUES, KnownMessages, WrongDelivery
from integration.harness import BUG, READY_S_MAX, Node, NotReady, temporary_directory, wait_for
from integration.helpers.disk_damage import store_of
from integration.mqtt.cluster import MqttCluster
from node.storage.journal import blocks, record
from tests.storage.damage import flip
from tests.storage.flip_campaign import accept
from tests.storage.regions import regions_of

CELLS = ("alone, stopped", "alone, running", "cluster, stopped", "cluster, running")
SETTINGS = {"shards": 2, "scrub_bytes_per_s_max": "4GiB"}
PLACES = (
    "entry", "meta page", "record entries", "checkpoint", "leaf header", "stamp", "key and size", "main table",
    "record header", "branch page", "small tables", "free list", "overflow header", "anywhere in data.mdb", "any file",
)  # fmt: skip
SEVERAL = {"entry": 2, "anywhere in data.mdb": 2, "any file": 2}
"""The flips of a round for each node of the cluster, where each is dealt with on its own. Elsewhere one would hide
the next."""
SMALL_FILES = 3
"""So many of them get a flip in each round. Each has a reader of its own."""
SMALL_BYTES_MAX = 4096
ENDS_MAX = 2
"""A node may end for its damage, and then to name the loss. A third end is a crash loop."""
SIGNS = {
    "from the peers": r"resyncs from the other|the store is rebuilt",
    "corrected": r"had flipped, and is corrected",
    "rest copied": r"goes on with what is intact",
    "repaired": r"damage|corrupt|checksum",
}
"""The outcome is the first of these that a log has."""
GOOD = ("harmless", *SIGNS, "written again", "loss named", "backup advised")
CLIENT_ERRORS = (OSError, EOFError, pika.exceptions.AMQPError)


class Flip(NamedTuple):
    place: str
    file: Path
    at: int
    bit: int


class Ended(Exception):
    """A round cannot go on. The text is its outcome."""


class Campaign:
    """The rounds of one cluster. Its data have checkpoints, entries in LMDB, and later ones in the journal."""

    def __init__(self, directory: Path, nodes: int) -> None:
        self.cluster = MqttCluster(directory, SETTINGS, nodes=nodes, is_relayed=False)
        self._messages = KnownMessages()

    def fill(self) -> None:
        nodes = self.cluster.nodes
        self._messages.declare(nodes[0])
        for number, name in enumerate(QUEUES):
            if self.cluster.group_of(name) != (shard := 1 + number % 2):
                assert nodes[0].command("queues", "move", name, "--to-shard", str(shard)).returncode == 0
        self._messages.send(nodes[0], 30)
        assert wait_for(lambda: all(len(_checkpointed_groups(node)) == 3 for node in nodes), READY_S_MAX, 0.5)
        self._messages.send(nodes[0], 10)
        for node in nodes:
            node.api("POST", "cluster/disks/scrub", {"names": [node.name]})
            assert wait_for(lambda node=node: "the scrub has read" in node.log(), READY_S_MAX)
            node.stop()
            self.cluster.restart(node)
        self._messages.send(nodes[0], 4)
        assert all(self.cluster.wait_caught_up(group, node) for node in nodes for group in range(3))
        for node in nodes:
            node.pause()
        for node in nodes:
            node.kill()
            (node.home / "data").rename(node.home / "original")

    def run(self, seed: int) -> tuple[list[tuple[Flip, str]], str]:
        """Returns each flip with its outcome, and the outcome of the round."""
        for node in self.cluster.nodes:
            shutil.rmtree(node.home / "data", ignore_errors=True)
            subprocess.run(["cp", "-a", "--sparse=always", "original", "data"], cwd=node.home, check=True)
            (node.home / "warren.log").write_bytes(b"")
        return Round(self.cluster, self._messages.copy(), seed).run()


class Round:
    def __init__(self, cluster: MqttCluster, messages: KnownMessages, seed: int) -> None:
        self._cluster, self._messages = cluster, messages
        self._draw = random.Random(seed)
        self._is_running = "running" in CELLS[seed % len(CELLS)]
        self._place = PLACES[seed // len(CELLS) % len(PLACES)]
        self._node = self._draw.choice(cluster.nodes)
        self._is_alone = len(cluster.nodes) == 1
        self._flips: list[Flip] = []
        self._flipped_contents: dict[Path, bytes] = {}
        self._ends = 0
        self._named_loss = ""

    def run(self) -> tuple[list[tuple[Flip, str]], str]:
        try:
            outcome = self._play()
        except Ended as end:
            outcome = str(end)
        except Exception as error:
            outcome = "WRONG DELIVERY" if isinstance(error, WrongDelivery) else "FAILED"
            traceback.print_exc()
        finally:
            for node in self._cluster.nodes:
                if node.is_running:
                    node.kill()
                node.process = None
        return [(each, self._outcome_of(each, outcome)) for each in self._flips], outcome

    def _outcome_of(self, flipped: Flip, outcome: str) -> str:
        if flipped.file not in self._flipped_contents or outcome not in GOOD:
            return outcome
        has_stayed = (
            flipped.file.exists() and flipped.file.read_bytes() == self._flipped_contents[flipped.file]
        )
        return "harmless" if has_stayed else "written again"

    def _play(self) -> str:
        node, has_scrub, is_killed = self._node, self._draw.random() < 0.5, self._draw.random() < 0.5
        if self._is_running:
            self._serve(lambda: self._messages.send(node, 2))
            node.pause()
        self._flip()
        node.resume()
        lacking = self._write_and_read()
        if has_scrub:
            self._serve(self._scrub)
        if node.is_running:
            node.kill() if is_killed else node.stop()
        lacking |= self._write_and_read()
        logs = "".join([each.log() for each in self._cluster.nodes])
        if BUG.search(logs) or "Traceback" in logs:
            return "BUG IN THE LOG"
        if lacking:
            return (
                "loss named" if all(map(self._is_named, lacking)) else f"LOSS in {', '.join(sorted(lacking))}"
            )
        if self._named_loss:
            return "loss named"
        logs = re.sub(r".*(\.json is damaged|no damage).*", "", logs)
        return next((outcome for outcome, sign in SIGNS.items() if re.search(sign, logs)), "harmless")

    def _flip(self) -> None:
        draw, store, data = self._draw, store_of(self._node), self._node.home / "data"
        small = [
            each
            for each in sorted(data.rglob("*"))
            if each.is_file() and 0 < each.stat().st_size <= SMALL_BYTES_MAX
        ]
        spans = [each for each in regions_of(store)[self._place] if store / each[0] not in small and each[1]]
        count = SEVERAL.get(self._place, 0) * len(self._cluster.nodes) or 1
        for name, span in draw.choices(spans, k=count):
            self._flips.append(Flip(self._place, store / name, draw.choice(span), draw.randrange(8)))
        chosen = draw.sample(small, SMALL_FILES)
        for file in chosen:
            at = draw.randrange(len(file.read_bytes().rstrip()))
            self._flips.append(Flip(str(file.relative_to(data)), file, at, draw.randrange(8)))
        for each in self._flips:
            flip(each.file, each.at, each.bit)
        self._flipped_contents = {file: file.read_bytes() for file in chosen}

    def _write_and_read(self) -> set[str]:
        lacking: set[str] = set()

        def use() -> None:
            self._messages.send(self._node, 1)
            lacking.update(self._messages.missing(self._node))

        self._serve(use)
        if lacking and self._is_alone and self._node.is_running:
            alarms = [
                each["text"] for each in self._node.status()["alarms"] if each["name"] == "lost_messages"
            ]
            self._named_loss += "".join(alarms)
        return lacking

    def _is_named(self, place: str) -> bool:
        return self._is_alone and (place in self._named_loss or "definitions" in self._named_loss)

    def _scrub(self) -> None:
        node = self._node
        pid, passes = node.pid, node.log().count("the scrub has read")
        node.api("POST", "cluster/disks/scrub", {"names": [node.name]})

        def has_ended() -> bool:
            log = node.log()
            return not node.is_running or log.count("the scrub has read") > passes or "resyncs" in log

        assert wait_for(has_ended, READY_S_MAX, 0.2), f"the scrub of process {pid} does not end"

    def _serve(self, use: Callable[[], None]) -> None:
        """A node may restart for its damage while it is used."""
        for attempts_left in reversed(range(ENDS_MAX + 1)):
            self._bring_up()
            try:
                use()
            except CLIENT_ERRORS as error:
                if not attempts_left:
                    raise Ended(f"CLIENTS FAIL with {error!r}") from error
            else:
                return

    def _bring_up(self) -> None:
        while True:
            for node in self._cluster.nodes:
                if node.process is not None and not node.is_running:
                    self._follow_advice(node)
                if not node.is_running:
                    node.start()
            try:
                return self._cluster.wait_ready()
            except NotReady:
                if all(node.is_running for node in self._cluster.nodes):
                    raise

    def _follow_advice(self, node: Node) -> None:
        self._ends += 1
        last_line = (node.log().splitlines() or [""])[-1]
        if self._is_alone and "`touch " in last_line:
            self._named_loss += (store_of(node) / "loss.txt").read_text()
            accept(last_line)
        elif self._is_alone and "restore the data directory from a backup" in last_line:
            raise Ended("backup advised")
        if self._ends > ENDS_MAX:
            raise Ended("CRASH LOOP")


def _checkpointed_groups(node: Node) -> set[int]:
    """By the first file of its journal. A group writes a checkpoint when it becomes idle."""
    data = memoryview(blocks.strip_stamps((store_of(node) / "journal.0").read_bytes()))
    return {
        each.write.group
        for at in range(0, len(data), blocks.DATA_BYTES)
        if data[at : at + len(record.MAGIC)] == record.MAGIC
        for each in record.decode(data, at, record.head_bytes(bytes(data[at:][:64])) - record.HEADER_BYTES, 0)
        or ()
        if each.write.checkpoint is not None
    }


@contextmanager
def filled(directory: Path, nodes: int) -> Iterator[Campaign]:
    campaign = Campaign(directory, nodes)
    try:
        campaign.cluster.__enter__()
        campaign.fill()
        yield campaign
    finally:
        campaign.cluster.close()


def run(
    directory: Path, seeds: Sequence[int], keep: Path | None = None
) -> Iterator[tuple[int, list[tuple[Flip, str]], str]]:
    """Yields each seed with what `Campaign.run` returns. The nodes of a bad round are copied into `keep`."""
    for nodes, kind in ((1, "alone"), (3, "cluster")):
        if own := [seed for seed in seeds if CELLS[seed % len(CELLS)].startswith(kind)]:
            with filled(directory / kind, nodes) as campaign:
                for seed in own:
                    flips, outcome = campaign.run(seed)
                    if keep is not None and outcome not in GOOD[:-1]:
                        ignored = shutil.ignore_patterns("original", "reserve*")
                        shutil.copytree(
                            directory / kind, keep / str(seed), ignore=ignored, dirs_exist_ok=True
                        )
                    yield seed, flips, outcome


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m integration.faults.flip_campaign", description=__doc__)
    parser.add_argument("seeds", metavar="FIRST-LAST")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="for the logs and data of bad rounds")
    arguments = parser.parse_args()
    first, _, last = arguments.seeds.partition("-")
    table: Counter[tuple[str, str, str]] = Counter()
    rounds: Counter[str] = Counter()
    with temporary_directory() as directory:
        for seed, flips, outcome in run(directory, range(int(first), int(last or first) + 1), arguments.keep):
            rounds[cell := CELLS[seed % len(CELLS)]] += 1
            table.update([(cell, each.place, result) for each, result in flips])
            places = [f"{each.file.name}:{each.at}.{each.bit}" for each, _ in flips]
            print(
                "seed",
                seed,
                cell,
                flips[0][0].place if flips else "",
                outcome,
                *places,
                sep="\t",
                file=sys.stderr,
            )
    for row, count in sorted(table.items()):
        print(*row, count, sep="\t")
    for cell, count in rounds.items():
        print(f"{cell}: {sum(table[row] for row in table if row[0] == cell)} flips in {count} rounds")
    return not table or any(outcome not in GOOD for _, _, outcome in table)


if __name__ == "__main__":
    sys.exit(main())
