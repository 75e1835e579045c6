"""The programs of docs/guide/, taken from their pages, and installed and run by the commands that stand there."""

import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from integration.docs.pages import ENVIRONMENT, GUIDE, block
from integration.harness import ANSWER_S_MAX, HOST, READY_S_MAX, Cluster, Node, wait_for
from integration.links.proxy import Proxy

ORDERS = 300
QUEUE = "queues/%2F/orders"
LANGUAGES = ["python", *(pytest.param(each, marks=pytest.mark.long) for each in ("javascript", "java", "go"))]


@dataclass(frozen=True)
class Program:
    """The program of the page `language`, in a folder of its own."""

    language: str
    folder: Path

    @property
    def commands(self) -> list[list[str]]:
        """Those that install, and then those that publish and consume."""
        return [shlex.split(line) for line in block(self.language, "sh").splitlines()]

    def printed(self, word: str) -> list[str]:
        """The lines of the page's output that begin so."""
        return [line for line in block(self.language, "text").splitlines() if line.startswith(word)]

    def install(self, ports: Sequence[int]) -> None:
        if not shutil.which(tool := self.commands[0][0], path=ENVIRONMENT["PATH"]):
            pytest.skip(f"not installed: {tool}")
        self.folder.mkdir()
        page = (GUIDE / f"{self.language}.md").read_text()
        for name, text in re.findall(r"(?ms) as `([\w.]+)`[^\n]*:\n\n```\w+\n(.*?)^```$", page):
            for shown, port in enumerate(ports, 5672):
                text = text.replace(f"localhost:{shown}", f"{HOST}:{port}")
            assert "localhost" not in text
            (self.folder / name).write_text(text)
        for command in self.commands[:-2]:
            if command[0] != "pip":  # the environment of the tests has the library
                subprocess.run(command, cwd=self.folder, env=ENVIRONMENT, check=True)

    @contextmanager
    def running(self, role: str) -> Iterator[subprocess.Popen[bytes]]:
        (command,) = (each for each in self.commands if each[-1] == role)
        with (
            (self.folder / f"{role}.out").open("w") as out,
            (self.folder / f"{role}.err").open("w") as err,
            subprocess.Popen(command, cwd=self.folder, env=ENVIRONMENT, stdout=out, stderr=err) as process,
        ):
            try:
                yield process
            finally:
                process.kill()
                print(role, *self.lines(f"{role}.err"), sep="\n")

    def lines(self, file: str) -> list[str]:
        return (self.folder / file).read_text().splitlines()


def declare_anew(node: Node) -> None:
    """The queue retains what is acknowledged, so that all messages which it has stored can be counted."""
    node.api("PUT", "policies/%2F/orders", {"pattern": "^orders$", "definition": {"retain-acked": "1h"}})
    node.api("PUT", QUEUE, {"durable": True})
    node.api("DELETE", f"{QUEUE}/contents")
    node.api("DELETE", f"{QUEUE}/retained")


def counts(node: Node) -> tuple[int, int]:
    """The messages in the queue, and those that were acknowledged."""
    queue = node.api("GET", QUEUE)
    return queue["messages"], node.api("GET", f"{QUEUE}/replay")["messages"]


@pytest.mark.parametrize("sockets", ["closed", pytest.param("silent", marks=pytest.mark.long)])
@pytest.mark.parametrize("language", LANGUAGES)
def test_program_outlives_its_node(cluster: Cluster, tmp_path: Path, language: str, sockets: str) -> None:
    """The node dies when it has stored the second batch, and neither its confirms nor its deliveries have arrived.

    If its sockets stay silent, as after a loss of power, only heartbeats tell the programs.
    """
    doomed, *others = cluster.nodes
    declare_anew(doomed)
    sender, receiver = Program(language, tmp_path / "sender"), Program(language, tmp_path / "receiver")
    with (
        Proxy([doomed.amqp], stall_at=b"order 150") as to_sender,
        Proxy([doomed.amqp], stall_at=b"order 150") as to_receiver,
    ):
        for program, proxy in ((sender, to_sender), (receiver, to_receiver)):
            program.install([*proxy.ports, *(node.amqp for node in others)])
        with receiver.running("consume"), sender.running("publish") as publisher:
            assert to_sender.has_stalled.wait(READY_S_MAX) and to_receiver.has_stalled.wait(READY_S_MAX)
            assert wait_for(lambda: sum(counts(doomed)) == 200, ANSWER_S_MAX)
            doomed.kill()
            try:
                if sockets == "closed":
                    to_sender.cut()
                    to_receiver.cut()
                assert publisher.wait(READY_S_MAX) == 0
                wait_for(lambda: counts(others[0]) == (0, ORDERS), READY_S_MAX)
            finally:
                cluster.restart(doomed)
    assert sender.lines("publish.out") == sender.printed("confirmed")
    assert counts(others[0]) == (0, ORDERS)
    received = receiver.lines("consume.out")
    assert received[:2] == receiver.printed("received")
    assert set(received) == {f"received order {number + 1}" for number in range(ORDERS)}


@pytest.mark.long
@pytest.mark.parametrize("language", LANGUAGES)
def test_program_outlives_a_full_and_a_deleted_queue(cluster: Cluster, tmp_path: Path, language: str) -> None:
    """The publisher resends a batch of which half was refused. Run again, it does the same with new orders."""
    node, program = cluster.nodes[0], Program(language, tmp_path / "program")
    program.install([each.amqp for each in cluster.nodes])
    declare_anew(node)
    full = {
        "pattern": "^orders$",
        "priority": 1,
        "definition": {"max-length": 150, "overflow": "reject-publish"},
    }
    node.api("PUT", "policies/%2F/full", full)
    with program.running("publish") as publisher:
        has_retried = wait_for(lambda: "retrying" in "".join(program.lines("publish.err")), READY_S_MAX)
        node.api("DELETE", "policies/%2F/full")
        assert has_retried and publisher.wait(READY_S_MAX) == 0
    assert program.lines("publish.out") == program.printed("confirmed")
    with program.running("consume"):
        assert wait_for(lambda: counts(node) == (0, ORDERS), READY_S_MAX)
        node.api("DELETE", QUEUE)
        with program.running("publish") as publisher:
            assert publisher.wait(READY_S_MAX) == 0
        assert wait_for(lambda: counts(node) == (0, ORDERS), READY_S_MAX)
    assert program.lines("publish.out") == program.printed("confirmed")
    assert len(program.lines("consume.out")) == 2 * ORDERS


@pytest.mark.long
def test_policy_for_poison_messages(cluster: Cluster) -> None:
    node = cluster.nodes[0]
    node.api("PUT", "vhosts/poison", {})
    node.api("PUT", "permissions/poison/guest", dict.fromkeys(("configure", "write", "read"), ".*"))
    node.api("PUT", "queues/poison/orders", {"durable": True})
    for line in 2 * block("README", "sh").replace("\\\n", "").splitlines():
        done = node.command(*shlex.split(line)[1:], "--vhost", "poison")
        assert done.returncode == 0, done.stderr
    assert node.api("GET", "queues/poison/orders")["effective_policy_definition"] == {
        "delivery-limit": 5,
        "delayed-retry-type": "failed",
        "delayed-retry-min": 1000,
        "delayed-retry-max": 5000,
        "dead-letter-exchange": "",
        "dead-letter-routing-key": "orders.failed",
    }
