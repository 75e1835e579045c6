"""Spring's durable subscribers lose their node, and are away during a second kill. `pytest -s` prints the figures."""

import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.libraries.runner import SPRING_TOPICS

DURABLE = "jms-subscription:app:durable"
SUBSCRIPTIONS = "durable", "shared"
CONSUMERS = 3
PROGRESS = 100


class Programs:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.printed: dict[str, list[int]] = {event: [] for event in ("confirmed", *SUBSCRIPTIONS)}

    @contextmanager
    def running(self, mode: str) -> Iterator[None]:
        def read() -> None:
            for line in process.stdout:
                event, number = line.split(": ")
                self.printed[event].append(int(number))

        ports = ",".join(str(node.amqp) for node in self._cluster.nodes)
        with SPRING_TOPICS.running(mode, {"NAME": "news", "PORTS": ports}) as process:
            reader = threading.Thread(target=read, daemon=True)
            reader.start()
            yield
            process.kill()
            reader.join()

    def wait_progress(self, *events: str) -> None:
        goal = len(self.printed["confirmed"]) + PROGRESS
        assert wait_for(lambda: all(goal in self.printed[each] for each in events), READY_S_MAX), events

    def kill_amid(self, node: Node, *events: str) -> None:
        self.wait_progress(*events)
        node.kill()
        self.wait_progress(*events)
        node.start()
        self._cluster.wait_ready()

    def missing(self) -> list[int]:
        return [len(set(self.printed["confirmed"]) - set(self.printed[each])) for each in SUBSCRIPTIONS]


@pytest.mark.long
def test_durable_subscribers_miss_nothing(tmp_path: Path) -> None:
    if SPRING_TOPICS.missing_tools:
        pytest.skip(f"not installed: {SPRING_TOPICS.missing_tools}")
    SPRING_TOPICS.install()
    with Cluster(tmp_path, nodes=3) as cluster:
        programs, api, nodes = (
            Programs(cluster),
            cluster.nodes[0].api,
            {each.name: each for each in cluster.nodes},
        )
        with ExitStack() as publisher:
            with programs.running("subscribe"):
                assert wait_for(lambda: len(api("GET", "consumers")) == CONSUMERS, READY_S_MAX)
                publisher.enter_context(programs.running("publish"))
                (consumer,) = [each for each in api("GET", "consumers") if each["queue"]["name"] == DURABLE]
                programs.kill_amid(nodes[consumer["channel_details"]["node"]], *SUBSCRIPTIONS)
            programs.kill_amid(nodes[api("GET", f"queues/%2F/{DURABLE}")["node"]], "confirmed")
        backlogs = programs.missing()
        with programs.running("subscribe"):
            wait_for(lambda: not any(programs.missing()), READY_S_MAX)
        assert [node.log() for node in cluster.nodes if "Traceback" in node.log()] == []
    printed = programs.printed
    for name, backlog, lost in zip(SUBSCRIPTIONS, backlogs, programs.missing(), strict=True):
        twice = len(printed[name]) - len(set(printed[name]))
        print(
            f"{name}: confirmed {len(printed['confirmed'])}, kept while away {backlog}, lost {lost}, twice {twice}"
        )
    assert not any(programs.missing())
    assert list(dict.fromkeys(printed["durable"])) == sorted(set(printed["durable"]))
