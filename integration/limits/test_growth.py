"""Ordinary use that makes the state of every replica grow, on three small nodes.

The main job runs beside each scene. With `pytest -s`, the tests print their figures.
"""

import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Any

import pika
import pytest
from pika.spec import Basic, Queue

from integration.harness import PROGRAM, Cluster, Node, wait_for
from integration.helpers.raw_client import METHOD, Raw
from integration.helpers.relayed_mode import not_relayed
from integration.limits.main_job import SCENE_S_MAX, data_bytes, run_beside_main_job
from integration.limits.many_messages import QUEUE, capped, fill, numbered

CAP_BYTES = 320 << 20
"""It leaves some 100 MiB between an empty node and its alarm. The sizes of the scenes are set against that."""
FAIR = {"x-fair-by": "header:customer"}
PREFETCH = 500

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(2 * SCENE_S_MAX),
    not_relayed("the nodes with the limit must hold the replicas"),
]


@pytest.fixture
def small(tmp_path: Path) -> Cluster:
    cluster = Cluster(tmp_path)
    for node in cluster.nodes:
        node.program = capped(CAP_BYTES)
    return cluster


def test_events_with_ids_reach_each_queue_of_a_wide_fanout(small: Cluster) -> None:
    """If each queue kept its latest 8,192 ids by itself, they would take 170 MiB."""
    queues, events = 900, 9_000
    first, second, third = small.nodes
    names = [f"shop{number}" for number in range(queues)]

    def scene() -> None:
        with ExitStack() as stack:
            clients = [stack.enter_context(_client(first)) for _ in range(30)]  # so that they share commits
            for name, client in zip(names, cycle(clients)):
                client.send(_frame(Queue.Declare(queue=name, durable=True, nowait=True)))
                client.send(_frame(Queue.Bind(queue=name, exchange="amq.fanout", nowait=True)))
            assert all(client.is_alive() for client in clients)
        event = numbered("x-dedup-id", exchange="amq.fanout")
        fill(second, event, events)
        fill(third, lambda number: event(events - 1 - number), 1_000)  # resends
        with _client(first) as client:
            assert {_count(client, name) for name in names} == {events}
        _await_no_alarm(small)

    run_beside_main_job(small, scene)


def test_worker_nacks_each_job_of_a_fair_queue(small: Cluster) -> None:
    first, second, third = small.nodes
    jobs = 150_000

    def scene() -> None:
        first.api("PUT", f"queues/%2F/{QUEUE}", {"durable": True, "arguments": FAIR})
        fill(first, numbered("customer"), jobs)
        with _client(second) as worker:
            worker.send(_frame(Basic.Qos(prefetch_count=PREFETCH)) + _frame(Basic.Consume(queue=QUEUE)))
            for tag in range(1, jobs + 1):
                worker.wait(60, 60)
                if tag % (PREFETCH // 2) == 0:
                    worker.send(_frame(Basic.Nack(tag, multiple=True, requeue=True)))
        with _client(third) as client:
            assert _eventually(lambda: _count(client, QUEUE) == jobs)
        _await_no_alarm(small)

    run_beside_main_job(small, scene)


def test_keys_that_have_used_their_daily_rate_raise_no_alarm(small: Cluster) -> None:
    first, second, _ = small.nodes
    users, step = 300_000, 20_000  # of each queue
    arguments = FAIR | {"x-key-delivery-rate": "1/D"}

    def remind(worker: Raw, queue: str) -> None:
        reminder = numbered("customer", queue=queue)
        first.api("PUT", f"queues/%2F/{queue}", {"durable": True, "arguments": arguments})
        worker.send(_frame(Basic.Consume(queue=queue, no_ack=True)))
        for start in range(0, users, step):
            fill(first, partial(lambda start, number: reminder(start + number), start), step)
            for _ in range(step):
                worker.wait(60, 60)
        fill(first, reminder, 1)
        assert _count(worker, queue) == 1  # the first user has had today's reminder

    def scene() -> None:
        with _client(second) as worker:
            for queue in ("mail", "push"):
                remind(worker, queue)
        assert _alarms(small) == {}

    run_beside_main_job(small, scene)


def test_policy_on_a_backlog_pauses_outlasts_a_kill_and_is_undone(small: Cluster) -> None:
    """The nodes are three quarters full already. Otherwise the ids of many millions of jobs would fit."""
    first, second, third = small.nodes
    jobs = 900_000
    policy = {"pattern": f"^{QUEUE}$", "definition": {"message-deduplication": True}}

    def scene() -> None:
        first.api("PUT", f"queues/%2F/{QUEUE}", {"durable": True})
        fill(first, numbered("x-deduplication-header"), jobs)
        _declare_large_queues(first, until=lambda: data_bytes(first) > CAP_BYTES * 3 // 4)
        second.api("PUT", "policies/%2F/fair", policy)
        assert _eventually(lambda: "undo the policy" in _alarms(small).get("work_paused", ""))
        third.kill()
        third.start()
        small.wait_ready(timeout_s=SCENE_S_MAX)
        second.api("DELETE", "policies/%2F/fair")
        _await_no_alarm(small)
        with _client(third) as client:
            assert _count(client, QUEUE) == jobs

    run_beside_main_job(small, scene)


def test_alarm_ends_when_the_containers_are_resized(tmp_path: Path) -> None:
    """Each node sees a directory of the test as its cgroup, so nothing enforces this limit."""
    if subprocess.run(["unshare", "--map-root-user", "--mount", "true"], check=False).returncode:
        pytest.skip("needs a mount namespace")
    cluster, cgroup = Cluster(tmp_path), tmp_path / "cgroup"
    (cgroup / "memory").mkdir(parents=True)
    for node in cluster.nodes:
        node.program = _in_cgroup(cgroup)

    def resize(size_bytes: int) -> None:
        for name in ("memory.max", "memory/memory.limit_in_bytes"):
            (cgroup / name).write_text(f"{size_bytes}\n")

    def scene() -> None:
        _declare_large_queues(cluster.nodes[0])
        assert _eventually(lambda: "memory" in _alarms(cluster))
        resize(3 * CAP_BYTES)
        _await_no_alarm(cluster)
        assert _eventually(
            lambda: {each["mem_limit"] for each in cluster.nodes[0].api("GET", "nodes")} == {3 * CAP_BYTES}
        )

    resize(CAP_BYTES)
    run_beside_main_job(cluster, scene)


def _declare_large_queues(node: Node, until: Callable[[], bool] = lambda: False) -> None:
    """It ends at the latest when the node refuses one."""
    with _client(node) as client:
        for number in range(CAP_BYTES // 100_000):
            note = {"x-note": f"{number:05}" * 20_000}
            client.send(_frame(Queue.Declare(queue=f"q{number}", durable=True, arguments=note)))
            if not _is_answered(client) or until():
                return


def _in_cgroup(directory: Path) -> tuple[str, ...]:
    mount = f'mount --bind {directory} /sys/fs/cgroup && exec "$0" -P "$@"'
    command = ["unshare", "--map-root-user", "--mount", "sh", "-c", mount]
    return (
        "-c",
        f"import os, sys; os.execvp('unshare', [*{command}, sys.executable, *sys.argv[1:]])",
        *PROGRAM,
    )


@contextmanager
def _client(node: Node) -> Iterator[Raw]:
    with Raw(node, SCENE_S_MAX) as client:
        yield client.open()


def _frame(request: Any) -> bytes:
    return pika.frame.Method(1, request).marshal()


def _count(client: Raw, queue: str) -> int:
    client.send(_frame(Queue.Declare(queue=queue, passive=True)))
    return int.from_bytes(client.wait(50, 11)[-8:-4])


def _is_answered(client: Raw) -> bool:
    """Whether a declaration gets its answer, and not a close."""
    answer = client.read()
    return answer is not None and answer[0] == METHOD and answer[2].startswith(b"\0\x32\0\x0b")


def _alarms(cluster: Cluster) -> dict[str, str]:
    """Those of memory. A busy machine can raise others."""
    alarms = [alarm for node in cluster.nodes for alarm in node.status()["alarms"]]
    return {
        each["name"]: each["text"]
        for each in alarms
        if each["name"] in ("memory", "work_paused", "out_of_memory")
    }


def _eventually(condition: Callable[[], object]) -> bool:
    return bool(wait_for(condition, SCENE_S_MAX / 4, every_s=1))


def _await_no_alarm(cluster: Cluster) -> None:
    assert _eventually(lambda: not _alarms(cluster)), _alarms(cluster)
