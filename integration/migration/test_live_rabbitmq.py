"""A RabbitMQ with 200 queues, a backlog and Celery at work moves into three nodes, while a node and the command die.

With `-s` it prints its figures. TEST_BACKLOG sets the number of messages.
"""

import os
import threading
import time
from collections import Counter
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from amqp import Message

from integration.clients.celery_tasks import make_app
from integration.clients.celery_worker import MODULE, worker
from integration.harness import HOST, Cluster, Node, wait_for
from integration.migration.arrivals import BODY_BYTES, take
from integration.migration.manual import INSPECT, START, Command, add_vhost, channel_to, real_rabbitmq

BACKLOG = int(os.environ.get("TEST_BACKLOG", "300000"))
MOVE_S_MAX = 1200
QUORUM = {"x-queue-type": "quorum"}
KINDS: dict[str, dict[str, Any]] = {
    "classic": {},
    "transient": {},
    "quorum": QUORUM,
    "priority": {"x-max-priority": 5},
    "single": {"x-single-active-consumer": True},
    "single-quorum": {"x-single-active-consumer": True, **QUORUM},
    "ttl": {"x-message-ttl": 86_400_000},
    "dead-letters": {"x-dead-letter-exchange": "amq.fanout", "x-delivery-limit": 5, **QUORUM},
    "bounded": {"x-max-length": BACKLOG, "x-overflow": "reject-publish"},
    "policy": {"x-queue-mode": "lazy"},
}
QUEUES = {f"{kind}.{number}": kind for number in range(20) for kind in KINDS}
EACH = BACKLOG // len(QUEUES)


class Tasks(threading.Thread):
    """Sends up to 20 tasks a second, each tenth with a countdown. `sent` has the confirmed ones."""

    def __init__(self, node: Node, notes: Path, sent: list[str]) -> None:
        super().__init__()
        self._node, self._notes, self._sent = node, notes, sent
        self._end = threading.Event()

    def __enter__(self) -> None:
        self.start()

    def __exit__(self, *_: object) -> None:
        self._end.set()
        self.join()

    def run(self) -> None:
        with (
            make_app(self._node.url, "quorum") as app,
            app.connection_for_write(transport_options={"confirm_publish": True}) as connection,
        ):
            while not self._end.wait(0.05):
                number = len(self._sent)
                arguments, countdown = (str(self._notes), str(number)), None if number % 10 else 10
                app.send_task(
                    f"{MODULE}.note",
                    arguments,
                    countdown=countdown,
                    ignore_result=True,
                    connection=connection,
                )
                self._sent.append(str(number))


def fill(old: Node) -> None:
    add_vhost(old, "shop")
    old.api("PUT", "policies/shop/long", {"pattern": "^policy", "definition": {"max-length": BACKLOG}})
    with channel_to(old, "shop") as channel:
        channel.queue_declare("stream", durable=True, auto_delete=False, arguments={"x-queue-type": "stream"})
        channel.queue_declare("auto-delete")
        for queue in ("stream", "auto-delete"):
            channel.basic_publish(Message(b"one"), "", queue)
        for queue, kind in QUEUES.items():
            channel.queue_declare(
                queue, durable=kind != "transient", auto_delete=False, arguments=KINDS[kind]
            )
            channel.queue_bind(queue, "amq.topic", "#")
    with channel_to(old, "shop", confirms=False) as channel:
        for number in range(EACH):
            message = Message(os.urandom(BODY_BYTES), delivery_mode=2, message_id=str(number))
            channel.basic_publish(message, "amq.topic", f"key.{number}")
            if number % 50 == 0:  # this client gives up on a socket that is not read for a second
                channel.queue_declare("classic.0", passive=True)
        assert wait_for(
            lambda: all(channel.queue_declare(each, passive=True)[1] == EACH for each in QUEUES),
            MOVE_S_MAX,
            1,
        )


def arrived(node: Node) -> int:
    return sum(each["ready"] or 0 for each in node.status()["queues"] if each["name"] in QUEUES)


@pytest.mark.long
@pytest.mark.timeout(3 * MOVE_S_MAX)
def test_nothing_is_lost(tmp_path: Path) -> None:
    notes, sent, begun = tmp_path / "notes", [], time.monotonic()

    def log(text: str) -> None:
        print(f"{time.monotonic() - begun:4.0f} s, load {os.getloadavg()[0]:.1f}: {text}", flush=True)

    with real_rabbitmq() as old, Cluster(tmp_path / "cluster") as cluster, ExitStack() as stack:
        victim, second, third = cluster.nodes
        fallback = ("--fallback-url", f"http://{HOST}:{second.http}")
        fill(old)
        old_worker, old_tasks = stack.enter_context(ExitStack()), stack.enter_context(ExitStack())
        old_worker.enter_context(worker(old.url, "old", tmp_path / "old.log", queues="quorum"))
        old_tasks.enter_context(Tasks(old, notes, sent))
        assert "stays: auto-delete" in Command(INSPECT, old, victim).end()
        log("filled and inspected")
        begun = time.monotonic()
        with Command(START, old, victim, *fallback) as command:
            command.wait_until(lambda: "imported" in command.output)
            log("imported")
            old_worker.close()
            command.wait_until(lambda: arrived(second) > BACKLOG // 3, MOVE_S_MAX)
            victim.kill()
            log("the command's node is killed")
            command.wait_until(lambda: arrived(second) > BACKLOG // 2, MOVE_S_MAX)
        log("the command is killed")
        command = stack.enter_context(Command(START, old, victim, *fallback))
        stack.enter_context(worker(third.url, "new", tmp_path / "new.log", queues="quorum"))
        cluster.restart(victim)
        command.wait_until(lambda: arrived(second) >= BACKLOG, MOVE_S_MAX)
        log("the backlog has arrived; the publisher moves")
        old_tasks.close()
        with Tasks(second, notes, sent):
            log(last := command.end(timeout_s=MOVE_S_MAX).splitlines()[-1])
        wait_for(lambda: set(notes.read_text().split()) >= set(sent), 120, 1)
        done = Counter(notes.read_text().split())
        log(f"{len(sent)} tasks: lost {len(set(sent) - set(done))}, twice {done.total() - len(done)}")
        lost = twice = disordered = 0
        for queue in QUEUES:
            numbers = take(third, queue)
            firsts = list(dict.fromkeys(numbers))
            lost += EACH - len(firsts)
            twice += len(numbers) - len(firsts)
            if jumps := [pair for pair in pairwise(firsts) if pair[0] > pair[1]]:
                disordered += 1
                log(f"{queue} goes back at {jumps[:5]}")
        log(f"{BACKLOG} messages: lost {lost}, twice {twice}, queues out of order {disordered}")
        assert (set(sent) - set(done), lost, disordered) == (set(), 0, 0)
        assert twice <= int(last.split()[4].replace(",", "")) and last.endswith("left 1")
