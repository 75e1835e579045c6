"""Celery on three nodes: workers as people start them, and a node that dies under one."""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from celery import Celery, group

from integration.clients.celery_tasks import make_app
from integration.clients.celery_worker import MODULE, worker
from integration.harness import ANSWER_S_MAX, Cluster, Node, wait_for
from integration.links.proxy import Balancer


def _brokers(cluster: Cluster, first: Node) -> str:
    """All nodes, from one on: who loses one takes the next."""
    place = cluster.nodes.index(first)
    return ";".join(node.url for node in cluster.nodes[place:] + cluster.nodes[:place])


@contextmanager
def client(brokers: str, queues: str = "classic") -> Iterator[Celery]:
    """The application at the side that asks."""
    app = make_app(brokers, queues)
    try:
        yield app
    finally:
        app.backend.result_consumer.stop()
        app.close()


@pytest.fixture(scope="module")
def app(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Celery]:
    """A client at n1 and a worker at n2."""
    log = tmp_path_factory.mktemp("worker") / "w1.log"
    brokers = _brokers(cluster, cluster.nodes[1])
    with worker(brokers, "w1", log), client(_brokers(cluster, cluster.nodes[0])) as running:
        yield running


def _ask(app: Celery, task: str, *arguments: Any, **options: Any) -> Any:
    return app.send_task(f"{MODULE}.{task}", arguments, **options)


def test_results_come_back(app: Celery) -> None:
    """rpc://: one reply queue a client; a group's results come to their askers."""
    assert _ask(app, "add", 2, 3).get(timeout=ANSWER_S_MAX) == 5
    many = group(app.signature(f"{MODULE}.add", (number, 1)) for number in range(50))
    assert many.apply_async().get(timeout=ANSWER_S_MAX) == list(range(1, 51))


def test_a_task_that_fails_is_tried_again(app: Celery) -> None:
    assert _ask(app, "fail_twice").get(timeout=ANSWER_S_MAX) == 2


def test_countdowns_do_not_keep_other_tasks_waiting(app: Celery, tmp_path: Path) -> None:
    """A worker with a prefetch of one takes ten tasks that are due later: it raises the prefetch of its channel
    (basic.qos global) for each, and still does what comes after them at once."""
    file = str(tmp_path / "notes")
    for number in range(10):
        _ask(app, "note", file, f"later{number}", countdown=3600)
    assert _ask(app, "note", file, "at once").get(timeout=ANSWER_S_MAX) == "at once"
    assert Path(file).read_text() == "at once\n"


def test_urgent_tasks_go_first(app: Celery, tmp_path: Path) -> None:
    """x-max-priority: what waited while nobody consumed comes by its priority."""
    file = str(tmp_path / "notes")
    reply = app.control.cancel_consumer("ranked", reply=True, timeout=ANSWER_S_MAX, limit=1)
    assert "ok" in next(iter(reply[0].values()))
    asked = [_ask(app, "note", file, f"{rank}", queue="ranked", priority=rank) for rank in (1, 9, 5, 0, 7)]
    app.control.add_consumer("ranked", reply=True, timeout=ANSWER_S_MAX, limit=1)
    for each in asked:
        each.get(timeout=ANSWER_S_MAX)
    assert Path(file).read_text().split() == ["9", "7", "5", "1", "0"]


def test_workers_receive_remote_commands(app: Celery, tmp_path: Path) -> None:
    """Remote control: a fanout exchange to the workers, and their answers."""
    assert app.control.ping(timeout=ANSWER_S_MAX, limit=1) == [{"w1@host": {"ok": "pong"}}]
    queues = app.control.inspect(timeout=ANSWER_S_MAX, limit=1).active_queues()
    assert {queue["name"] for queue in queues["w1@host"]} == {"celery-classic", "ranked"}
    file = tmp_path / "notes"
    app.control.revoke("revoked", reply=True, timeout=ANSWER_S_MAX, limit=1)
    _ask(app, "note", str(file), "never", task_id="revoked")
    assert _ask(app, "note", str(file), "after", countdown=0.5).get(timeout=ANSWER_S_MAX) == "after"
    assert file.read_text() == "after\n"


def test_a_killed_worker_loses_no_task(cluster: Cluster, tmp_path: Path) -> None:
    """acks_late: what a worker had when it died goes to another."""
    file = tmp_path / "pid"
    brokers = [_brokers(cluster, node) for node in cluster.nodes]
    with (
        worker(brokers[1], "w2", tmp_path / "w2.log", queues="late"),
        worker(brokers[2], "w3", tmp_path / "w3.log", queues="late"),
        client(brokers[0], "late") as app,
    ):
        asked = _ask(app, "hang_once", str(file))
        assert wait_for(lambda: file.exists() and file.read_text(), ANSWER_S_MAX)
        os.kill(int(file.read_text()), signal.SIGKILL)
        assert asked.get(timeout=ANSWER_S_MAX) == "done"


# With quorum queues, Celery calls the dead node for 18 s after it has reconnected, and sends no heartbeat meanwhile.
@pytest.mark.parametrize("queues", ["moved", pytest.param("quorum", marks=pytest.mark.long)])
def test_a_killed_node_loses_no_task(cluster: Cluster, tmp_path: Path, queues: str) -> None:
    """The worker's node dies with tasks waiting, in flight and due later: each is done, and answered.

    With queues of type quorum, what is due later goes through Celery's own delayed delivery: a chain of queues
    with x-message-ttl that are each other's dead-letter exchanges, at-least-once.
    """
    victim = cluster.nodes[2]
    file = tmp_path / "notes"
    with (
        worker(_brokers(cluster, victim), "w4", tmp_path / "w4.log", queues=queues),
        client(_brokers(cluster, cluster.nodes[0]), queues) as app,
    ):
        started = time.monotonic()
        later = [_ask(app, "note", str(file), f"later{number}", countdown=4) for number in range(5)]
        asked = [_ask(app, "add", number, 1) for number in range(100)]
        assert asked[9].get(timeout=ANSWER_S_MAX) == 10
        victim.kill()
        try:
            assert [each.get(timeout=ANSWER_S_MAX) for each in asked] == list(range(1, 101))
            assert [each.get(timeout=ANSWER_S_MAX) for each in later] == [f"later{n}" for n in range(5)]
            assert time.monotonic() - started >= 4
        finally:
            cluster.restart(victim)
    assert {f"later{number}" for number in range(5)} == set(file.read_text().split())


@pytest.fixture
def own_cluster(tmp_path: Path) -> Iterator[Cluster]:
    """For a test that may kill the node of `app`."""
    with Cluster(tmp_path / "cluster") as running:
        yield running


@pytest.mark.parametrize("is_silent", [True, pytest.param(False, marks=pytest.mark.long)])
def test_worker_gets_its_control_queue_back_after_a_failover(
    own_cluster: Cluster, tmp_path: Path, is_silent: bool
) -> None:
    """That queue is exclusive, and the worker is back before the cluster has ended its old session."""
    cluster = own_cluster
    victim, log = cluster.wait_leader(0), tmp_path / "w5.log"
    other = next(node for node in cluster.nodes if node is not victim)
    with (
        Balancer([victim, other]) as balancer,
        worker(f"amqp://127.0.0.1:{balancer.ports[0]}", "w5", log, queues="control") as process,
        client(other.url, "control") as app,
    ):
        if is_silent:
            victim.pause()
            balancer.cut()
        else:
            victim.kill()
        try:
            assert _ask(app, "add", 2, 3).get(timeout=ANSWER_S_MAX) == 5
            assert wait_for(lambda: app.control.ping(["w5@host"], timeout=1), ANSWER_S_MAX)
            assert process.poll() is None and "RESOURCE_LOCKED" not in log.read_text(), log.read_text()
        finally:
            if is_silent:
                victim.kill()
