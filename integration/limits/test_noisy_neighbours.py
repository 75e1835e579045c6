"""The guide's publisher and consumer lose nothing on three small nodes, beside noisy neighbours and through a kill.

An operator watches the alarms meanwhile, and does what they say. Run the test with `-s` to see its figures.
"""

import contextlib
import itertools
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from integration.docs.pages import block
from integration.harness import HOST, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_stream import open_stream_ports
from integration.helpers.relayed_mode import not_relayed
from integration.limits import neighbours
from integration.limits.many_messages import capped
from integration.limits.neighbours import Neighbour
from node.broker.metadata.audit.trail import WINDOW_MS

CAP_BYTES = 320 << 20
SCENE_S_MAX = 900.0
FIRST_WINDOW_S = 60.0
"""The nodes' clocks are set so that a window of the audit trail ends this long after their start."""
ADVICE = {
    "`warren streams forget-offsets": "streams forget-offsets --all --before now",
    "`warren queues forget-ids": "queues forget-ids --all",
    "commit the transactions, or close": "connections close --user holder",
    "close the connections of user 'compressor'": "connections close --user compressor",
}
"""Words of the memory alarm, and the command by which the operator follows them."""
ROLES = """
import builtins, os, time

def print(*words, **options):
    builtins.print(time.monotonic(), *words, **options)

async def keep_publishing(queue):
    await publish(queue, orders)
    while not os.path.exists("enough"):
        for number in itertools.islice(numbers, 20):
            orders.append(aio_pika.Message(f"order {number}".encode(), headers={"x-dedup-id": str(uuid.uuid4())}))
        await publish(queue, orders)
        await asyncio.sleep(0.1)

orders, numbers = [], itertools.count(1)
asyncio.run(with_failover(keep_publishing if sys.argv[1] == "publish" else consume))
"""
"""In place of the program's last lines: it publishes until it is told to stop, and each line begins with its time."""


class Job:
    """The publisher and the consumer of docs/guide/python.md. Both begin at the first node."""

    def __init__(self, folder: Path, nodes: list[Node]) -> None:
        self._folder = folder
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        program = block("python", "python").partition("if sys.argv[1]")[0] + ROLES
        for shown, node in enumerate(nodes, 5672):
            program = program.replace(f"localhost:{shown}", f"{HOST}:{node.amqp}")
        assert "localhost" not in program
        folder.mkdir()
        (folder / "orders.py").write_text(program)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            for role in ("consume", "publish"):
                out, err = (
                    stack.enter_context((self._folder / f"{role}.{end}").open("w")) for end in ("out", "err")
                )
                process = subprocess.Popen(
                    [sys.executable, "orders.py", role], cwd=self._folder, stdout=out, stderr=err
                )
                self._processes[role] = stack.enter_context(process)
                stack.callback(process.kill)
            yield

    def stop_publishing(self) -> None:
        (self._folder / "enough").touch()
        assert self._processes["publish"].wait(READY_S_MAX) == 0

    def orders(self, role: str) -> list[tuple[float, int]]:
        """The time and the number of each order that was received, or of the last one of each confirmed batch."""
        lines = re.findall(r"(?m)^(\S+) .* order (\d+)\n", (self._folder / f"{role}.out").read_text())
        return [(float(at_s), int(number)) for at_s, number in lines]

    @property
    def confirmed(self) -> int:
        return max((number for _, number in self.orders("publish")), default=0)

    @property
    def missing(self) -> set[int]:
        return set(range(1, self.confirmed + 1)) - {number for _, number in self.orders("consume")}

    def longest_wait(self, role: str) -> tuple[float, float]:
        """Its seconds, and when it began."""
        return max((later - at_s, at_s) for (at_s, _), (later, _) in itertools.pairwise(self.orders(role)))


class Operator:
    """Attributes:
    alarms: the texts of those that are on, by node and name.
    seen: the names of all that were ever on.
    """

    def __init__(self, cluster: Cluster, hoarder: Neighbour) -> None:
        self._cluster = cluster
        self._hoarder = hoarder
        self.started_s = time.monotonic()
        self.alarms: dict[tuple[str, str], str] = {}
        self.seen: set[str] = set()
        self._killed: list[Node] = []

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.started_s:5.1f} s  {text}")

    def kill(self, node: Node) -> None:
        self.say(f"{node.name} is killed")
        node.kill()
        self._killed.append(node)

    def watch_until(self, condition: Callable[[], object], what: str, *, is_idle: bool = False) -> None:
        """Args: is_idle: the operator follows no advice yet."""
        deadline = self.started_s + SCENE_S_MAX
        while True:
            for node in self._cluster.nodes:
                assert node.is_running or node in self._killed, node.last_words()
            is_seen = self._look()
            if is_seen and condition():
                return
            assert time.monotonic() < deadline, f"still waiting until {what}; the alarms are {self.alarms}"
            if not is_idle:
                self._follow_advice()
            time.sleep(1)

    def _look(self) -> bool:
        """Returns whether each running node has answered."""
        answers = {}
        running = [node for node in self._cluster.nodes if node.is_running]
        for node in running:
            with contextlib.suppress(OSError):
                answers[node.name] = node.status()["alarms"]
        now = {
            key: text
            for key, text in self.alarms.items()
            if key[0] in {n.name for n in running} - set(answers)
        }
        now |= {(name, alarm["name"]): alarm["text"] for name, alarms in answers.items() for alarm in alarms}
        for key in sorted(now.keys() ^ self.alarms.keys()):
            self.say(f"{key[0]}: {key[1]}: {now.get(key, 'ended')}")
        self.alarms = now
        self.seen |= {name for _, name in now}
        return len(answers) == len(running)

    def _follow_advice(self) -> None:
        if self._killed and any(alarm == "nodes_down" for _, alarm in self.alarms):
            node = self._killed.pop()
            self.say(f"{node.name} is started")
            node.start()
        for advice, command in ADVICE.items():
            advising = [
                name for (name, alarm), text in self.alarms.items() if alarm == "memory" and advice in text
            ]
            if advising:
                if "forget-offsets" in command:
                    self._hoarder.is_stopped.set()  # or it would fill the memory again and again
                done = self._cluster[advising[-1]].command(*command.split())
                self.say(f"warren {command}: {(done.stdout + done.stderr).strip()}")


def _with_clock_behind(seconds: float) -> tuple[str, ...]:
    """A node's program. With a clock that is ahead, the operator's `--before now` would spare the newest offsets."""
    script = (
        "import runpy, time; s, ns = time.time, time.time_ns;"
        f"time.time, time.time_ns = lambda: s() - {seconds}, lambda: ns() - {int(seconds * 1e9)};"
        "runpy.run_module('node', run_name='__main__')"
    )
    return ("-c", script)


def _audit_records(node: Node, query: str) -> list[tuple[str, str, str]]:
    records, cursor = [], ""
    while cursor is not None:
        page = node.api("GET", f"audit?{query}&cursor={cursor}")
        records += [(each["user"], each["kind"], each["action"]) for each in page["items"]]
        cursor = page["next"]
    return records


@pytest.mark.long
@pytest.mark.timeout(2 * SCENE_S_MAX)
@not_relayed("the nodes with the clients must hold the replicas too")
def test_publisher_and_consumer_lose_nothing_and_each_alarm_ends(tmp_path: Path) -> None:
    """The first node is killed in its memory alarm."""
    cluster = Cluster(tmp_path, settings={"audit_bytes_max": "4MiB"})
    open_stream_ports(cluster)
    first, *_ = nodes = cluster.nodes
    next_window_at_s = time.time() + FIRST_WINDOW_S
    for node in nodes:
        node.program = capped(CAP_BYTES, _with_clock_behind(next_window_at_s % (WINDOW_MS / 1000)))
    hoarder = neighbours.OffsetHoarder(nodes)
    kinds = (
        neighbours.Pipeliner,
        neighbours.Deduplicator,
        neighbours.Compressor,
        neighbours.TransactionHolder,
        neighbours.Deleter,
    )
    crowd = [hoarder, neighbours.Unbinder(nodes, next_window_at_s), *(kind(nodes) for kind in kinds)]
    job = Job(tmp_path / "job", nodes)
    with cluster, job.running():
        for neighbour in crowd:
            neighbour.prepare()
        of_administrator = _audit_records(first, "kind=user")
        assert wait_for(lambda: job.orders("consume"), READY_S_MAX)
        operator = Operator(cluster, hoarder)
        with _running(crowd):
            operator.watch_until(
                lambda: all(each.steps or each.error for each in crowd), "all neighbours work"
            )
            operator.watch_until(lambda: (first.name, "memory") in operator.alarms, "the alarm", is_idle=True)
            operator.kill(first)
            _recover(operator, job, crowd, first)
        job.stop_publishing()
        wait_for(lambda: not job.missing, READY_S_MAX)
        _report(operator, job, nodes)
        assert job.missing == set()
        assert {each.name: each.error for each in crowd if each.error} == {}
        assert [node.name for node in nodes if not node.is_running or "Traceback" in node.log()] == []
        assert {"nodes_down", "memory"} <= operator.seen
        assert "internal_error" not in operator.seen
        assert _audit_records(first, "kind=user") == of_administrator != []
        assert ("deleter", "queue", "deleted") in _audit_records(first, "name=payments")


@contextlib.contextmanager
def _running(crowd: list[Neighbour]) -> Iterator[None]:
    for neighbour in crowd:
        neighbour.start()
    try:
        yield
    finally:
        for neighbour in crowd:
            neighbour.is_stopped.set()
            print(f"{neighbour.name}: {neighbour.steps} steps, setbacks {dict(neighbour.setbacks)}")


def _recover(operator: Operator, job: Job, crowd: list[Neighbour], doomed: Node) -> None:
    """The scene ends when the node is back, the neighbours are done, and no alarm is left."""
    operator.watch_until(lambda: doomed.is_running, "an alarm tells of the dead node")
    operator.watch_until(
        lambda: all(each.IS_ENDLESS or not each.is_alive() for each in crowd), "the neighbours are done"
    )
    operator.say("the neighbours are done")
    operator.watch_until(lambda: not operator.alarms, "no alarm is left")
    confirmed = job.confirmed
    operator.watch_until(lambda: job.confirmed > confirmed and not operator.alarms, "the publisher goes on")


def _report(operator: Operator, job: Job, nodes: list[Node]) -> None:
    print(
        "peak resident memory in MiB, with mapped files:",
        {node.name: node.take_peak_bytes() >> 20 for node in nodes},
    )
    print(f"{job.confirmed} confirmed, {len(job.orders('consume'))} received, {len(job.missing)} missing")
    for role in ("publish", "consume"):
        seconds, at_s = job.longest_wait(role)
        print(f"longest wait to {role}: {seconds:.1f} s, from {at_s - operator.started_s:.1f} s on")
