"""Frameworks follow all advice of docs/guide/ at once, while nodes are killed. `pytest -s` prints the figures.

A program publishes each number of its input as a job with that id, and prints `confirmed: JOB`. Its worker fails each
job twice, so that the framework publishes it again, and then prints `done: JOB`. Every tenth job is poison at its
second attempt and becomes a dead letter, until the input says `fixed`.
"""

import contextlib
import os
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.libraries.runner import FRAMEWORKS
from integration.libraries.spring import variables as spring_variables
from integration.links.proxy import Balancer
from tests.docs.manual import find_block

RECIPES = {
    "dramatiq": find_block("docs/guide/python.md", "dramatiq.brokers.rabbitmq"),
    "taskiq": find_block("docs/guide/python.md", "from taskiq"),
}
WINDOW = {"dedup-window": "10m"}
POLICY = {
    **WINDOW,
    "delivery-limit": 2,
    "delayed-retry-type": "failed",
    "delayed-retry-min": 100,
    "dead-letter-exchange": "",
    "dead-letter-routing-key": "jobs.failed",
    "retain-acked": "1h",  # so that all messages which the queue has stored can be counted
}
IS_RETRY: dict[str, Callable[[Mapping[str, Any]], object]] = {
    "celery": lambda headers: headers["retries"],
    "dramatiq": lambda headers: '"retries"' in headers["payload"],
    "taskiq": lambda headers: "_retries" in headers,
    "spring-amqp": lambda headers: "attempt" in headers,
    "rascal": lambda headers: "rascal" in headers,
}


class Program:
    """If it crashes, it is started again with the jobs that were not confirmed, as from an outbox."""

    def __init__(self, start: Callable[[], subprocess.Popen[str]]) -> None:
        self.confirmed: list[int] = []
        self.done: list[int] = []
        self.crashes = 0
        self._start = start
        self._outbox: list[int] = []
        self._is_fixed = False
        self._launch()

    def publish(self, jobs: Sequence[int]) -> None:
        self._outbox += jobs
        self._tell(jobs)

    def fix(self) -> None:
        self._is_fixed = True
        self._tell(["fixed"])

    def wait_confirms(self, *, unconfirmed_max: int = 0) -> None:
        def is_confirmed() -> bool:
            return len(self._outbox) - len(self.confirmed) <= unconfirmed_max

        assert self.wait_for(is_confirmed, every_s=0.002)

    def wait_for(self, condition: Callable[[], bool], every_s: float = 0.5) -> bool:
        def supervise() -> bool:
            if not self._reader.is_alive():
                self.crashes += 1
                self._launch()
            return condition()

        return bool(wait_for(supervise, 2 * READY_S_MAX, every_s))

    def _launch(self) -> None:
        self._process = self._start()
        self._tell(["fixed"] * self._is_fixed + self._outbox[len(self.confirmed) :])
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        events = {"confirmed": self.confirmed, "done": self.done}
        with contextlib.suppress(ValueError):  # the pipe is closed at the end
            for line in self._process.stdout:
                event, job = line.split(": ")
                events[event].append(int(job))

    def _tell(self, lines: Iterable[object]) -> None:
        with contextlib.suppress(BrokenPipeError):
            os.write(self._process.stdin.fileno(), "".join(f"{line}\n" for line in lines).encode())


@contextlib.contextmanager
def running(name: str, cluster: Cluster) -> Iterator[Program]:
    with Balancer(cluster.nodes) as balancer, contextlib.ExitStack() as stack:
        ports = balancer.ports if name == "taskiq" else [node.amqp for node in cluster.nodes]
        variables = spring_variables(cluster) | {"PORTS": ",".join(map(str, ports))}
        variables["RECIPE"] = RECIPES.get(name, "")
        yield Program(lambda: stack.enter_context(FRAMEWORKS[name].running("jobs", variables)))


def browse(node: Node, queue: str, state: str) -> list[dict[str, Any]]:
    """The headers of the messages in this state, with each body as `payload`."""
    found, cursor = [], ""
    while True:
        page = node.api("GET", f"queues/%2F/{queue}/messages?state={state}&count=100{cursor}")
        found += [each["properties"]["headers"] | {"payload": each["payload"]} for each in page["messages"]]
        if page["next"] is None:
            return found
        cursor = f"&from={page['next']}"


def job_of(headers: Mapping[str, Any]) -> int:
    return int(headers["x-dedup-id"])


def publish_through_kills(program: Program, cluster: Cluster, kills: int, batch: int) -> range:
    """Each node dies in the middle of a batch. The whole batch is then resent, as from an outbox."""
    for index, node in enumerate(cluster.nodes[:kills]):
        jobs = range(index * batch, (index + 1) * batch)
        program.publish(jobs)
        program.wait_confirms(unconfirmed_max=batch // 2)
        node.kill()
        program.publish(jobs)
        program.wait_confirms()
        cluster.restart(node)
    return range(kills * batch)


@pytest.mark.parametrize(
    ("name", "kills", "batch"),
    [
        pytest.param("celery", 1, 20, marks=pytest.mark.slow),
        *(pytest.param(name, 3, 100, marks=pytest.mark.long) for name in FRAMEWORKS),
    ],
)
def test_no_job_is_lost_and_a_resend_is_stored_once(
    tmp_path: Path, name: str, kills: int, batch: int
) -> None:
    if missing := FRAMEWORKS[name].missing_tools:
        pytest.skip(f"not installed: {missing}")
    FRAMEWORKS[name].install()
    failed = "jobs.XQ" if name == "dramatiq" else "jobs.failed"
    with Cluster(tmp_path, nodes=3) as cluster:
        node = cluster.nodes[0]
        node.api("PUT", "policies/%2F/jobs", {"pattern": "^jobs$", "definition": POLICY})
        node.api("PUT", "policies/%2F/waits", {"pattern": r"^jobs\.", "definition": WINDOW})
        node.api("PUT", "queues/%2F/jobs.failed", {"durable": True, "arguments": {"x-queue-type": "quorum"}})
        with running(name, cluster) as program:
            assert wait_for(lambda: node.api("GET", "queues/%2F/jobs")["consumers"], READY_S_MAX)
            jobs = set(publish_through_kills(program, cluster, kills, batch))

            def list_dead() -> set[int]:
                return set(map(job_of, browse(node, failed, "ready")))

            def redrive() -> bool:
                """A retry that could not be published becomes a dead letter too, possibly a late one."""
                if list_dead():
                    assert node.command("redrive", failed, "--all").returncode == 0
                return set(program.done) == jobs and cluster.counts("jobs", node) == (0, 0)

            program.wait_for(lambda: list_dead().union(program.done) == jobs)
            dead, early = list_dead(), set(program.done)
            program.fix()
            program.publish([0])  # a late resend, whose confirm shows that the program has read of the fix
            program.wait_confirms()
            program.wait_for(redrive)
        stored = browse(node, "jobs", "retained")
    firsts = Counter(job_of(headers) for headers in stored if not IS_RETRY[name](headers))
    lost = jobs - set(program.done)
    print(
        f"{name}: {len(jobs)} jobs, lost {len(lost)}, stored twice {firsts.total() - len(firsts)}, "
        f"retries stored {len(stored) - firsts.total()}, dead letters {len(dead)}, "
        f"done twice {len(program.done) - len(set(program.done))}, crashes {program.crashes}"
    )
    assert lost == set()
    assert firsts == Counter(jobs)
    assert {job for job in jobs if job % 10 == 0} <= dead - early
    assert name == "rascal" or not program.crashes  # it can throw as it opens a channel on a lost connection
