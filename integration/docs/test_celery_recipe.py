"""The program of docs/guide/celery.md, with workers as people start them."""

import os
import re
import shlex
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from integration.docs.pages import ENVIRONMENT, block
from integration.harness import ANSWER_S_MAX, HOST, Cluster, wait_for
from integration.limits.tenants import BURST_MS, channel_at, flood

PREFETCH = 2
_, PUBLISH, WORK = map(shlex.split, block("celery", "sh").splitlines())

GATED_TASK = """
import os

@app.task(queue="reports")
def rebuild(version):
    print(f"event began {version}")
    while not os.path.exists("open"):
        time.sleep(0.01)
    print(f"event ended {version}")
"""

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection")


class Shop:
    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._folder, self._log = folder, folder / "workers.log"
        program = block("celery", "python")
        for shown, node in enumerate(cluster.nodes, 5672):
            program = program.replace(f"localhost:{shown}", f"{HOST}:{node.amqp}")
        assert "localhost" not in program
        (folder / "shop.py").write_text(program)

    def add(self, code: str) -> None:
        """Add tasks or settings to the program."""
        with (self._folder / "shop.py").open("a") as program:
            program.write(code)

    def run(self, *command: str) -> None:
        subprocess.run(command, cwd=self._folder, env=ENVIRONMENT, check=True)

    @contextmanager
    def worker(self, *options: str) -> Iterator[None]:
        with self._log.open("ab") as log:
            process = subprocess.Popen(
                [*WORK, *options], cwd=self._folder, env=ENVIRONMENT, stdout=log, stderr=log, process_group=0
            )
        try:
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def printed(self, word: str, count_min: int = 0) -> list[str]:
        """What follows this word in the output of tasks, once there are so many lines."""
        line = re.compile(rf"\] {word} (.*)\n")
        is_done = wait_for(lambda: len(line.findall(self._log.read_text())) >= count_min, ANSWER_S_MAX)
        assert is_done, self._log.read_text()
        return line.findall(self._log.read_text())


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield Shop(cluster, tmp_path)
    with channel_at(cluster.nodes[0]) as channel:
        for queue in ("partner", "imports", "reports"):
            channel.queue_delete(queue)


def test_two_workers_share_the_rate_and_build_one_report(cluster: Cluster, shop: Shop) -> None:
    node = cluster.nodes[0]
    shop.run(*PUBLISH)
    node.change_queue("partner", {"x-delivery-rate": "1/h"})
    with shop.worker("-n", "first"), shop.worker("-n", "second"):
        assert "bob 0" in shop.printed("imported", 31)
        shop.printed("built", 1)
        assert wait_for(lambda: node.api("GET", "queues/%2F/partner")["consumers"] == 2, ANSWER_S_MAX)
        assert shop.printed("called", 1) == ["for 0"]
        began = time.monotonic()
        node.change_queue("partner", {"x-delivery-rate": None})
        calls = shop.printed("called", 30)[1:]
        assert len(calls) <= 1 + 10 * (time.monotonic() - began + BURST_MS / 1000)
        assert wait_for(lambda: cluster.counts("reports", node) == (0, 0), ANSWER_S_MAX)
        assert shop.printed("built") == ["monday"]
        drops = node.api("GET", "trace/losses?all=true&count=100")["events"]
        assert {each["event"] for each in drops} == {"duplicate", "unroutable"}
        assert node.api("GET", "trace/losses")["events"] == []


@pytest.mark.parametrize("count", [2_000, pytest.param(200_000, marks=pytest.mark.long)])
def test_quiet_customer_comes_within_one_prefetch(cluster: Cluster, shop: Shop, count: int) -> None:
    """The flood repeats one message of Celery, which would take minutes to publish so many."""
    send = "import shop; shop.import_row.apply_async(('{0}', 0), headers={{'customer': '{0}'}})"
    shop.run("python", "-c", send.format("ann"))
    with channel_at(cluster.nodes[0]) as channel:
        _, properties, body = channel.basic_get("imports", auto_ack=True)
    flood(cluster.nodes[0], "imports", [(properties, count)], body)
    shop.run("python", "-c", send.format("bob"))
    with shop.worker("--pool", "solo"):  # it starts the tasks in the order of their delivery
        assert "bob 0" in shop.printed("imported", PREFETCH)[:PREFETCH]


@pytest.mark.long
def test_request_during_a_job_runs_once_afterwards(cluster: Cluster, shop: Shop, tmp_path: Path) -> None:
    node = cluster.nodes[0]
    shop.add(GATED_TASK)
    send = (
        "import shop\nfor v in {}: shop.rebuild.apply_async([v], headers={{'x-deduplication-header': 'r'}})"
    )
    with shop.worker():
        shop.run("python", "-c", send.format([1]))
        shop.printed("event", 1)
        shop.run("python", "-c", send.format([2, 3, 4]))
        assert cluster.counts("reports", node) == (1, 1)
        (tmp_path / "open").touch()
        assert wait_for(lambda: cluster.counts("reports", node) == (0, 0), ANSWER_S_MAX)
        assert shop.printed("event", 4) == ["began 1", "ended 1", "began 2", "ended 2"]


@pytest.mark.long
@pytest.mark.parametrize("header", ["x-deduplication-header", "x-dedup-id"])
def test_chord_ends_on_the_unique_queue(cluster: Cluster, shop: Shop, tmp_path: Path, header: str) -> None:
    """The task that polls has the callback's headers, and has to retry before the members end."""
    node = cluster.nodes[0]
    (tmp_path / "results").mkdir()
    shop.add(f"app.conf.result_backend = 'file://{tmp_path}/results'\n{GATED_TASK}")
    callback = f"build_report.si('all').set(headers={{'{header}': 'all'}})"
    members = "[rebuild.si(1).set(headers={'x-deduplication-header': 'one'}), call_partner.si(1)]"
    shop.run("python", "-c", f"from shop import *; import celery; celery.chord({members})({callback})")
    with shop.worker("--loglevel", "info"):
        shop.printed(r"Task celery.chord_unlock\S+ retry:", 2)
        (tmp_path / "open").touch()
        assert shop.printed("built", 1) == ["all"]
        assert wait_for(lambda: cluster.counts("reports", node) == (0, 0), ANSWER_S_MAX)


@pytest.mark.long
def test_chain_keeps_its_customer(cluster: Cluster, shop: Shop) -> None:
    """The worker does not serve `imports`, so the last task stays there."""
    chain = "call_partner.si(1) | call_partner.si(2) | import_row.si('ann', 0)"
    shop.run("python", "-c", f"from shop import *; ({chain}).apply_async(headers={{'customer': 'ann'}})")
    with shop.worker("-Q", "partner"):
        path = "queues/%2F/imports/messages"
        (last,) = wait_for(lambda: cluster.nodes[0].api("GET", path)["messages"], ANSWER_S_MAX)
    assert last["properties"]["headers"]["customer"] == "ann"
