"""What an operator sees of unique jobs."""

from collections.abc import Iterable
from typing import Any

from tests.management.api.simulated import SimulatedApi, apis_of
from tests.management.watched import Watched
from tests.node.parts import known_leader
from tests.sim.cluster import SimCluster
from tests.sim.steps import client_of, declare, started, submit_job, wait


def test_a_backlog_gets_its_ids_when_deduplication_is_switched_on() -> None:
    watched = Watched(3)
    client, api = client_of(watched.cluster, 1), apis_of(watched.cluster)[2]
    declare(watched.cluster, client, "q", durable=True)
    for is_on, jobs, expected in ((False, "aab", (3, None)), (True, "abc", (4, 4)), (False, "a", (5, None))):
        assert api("PATCH", "queues/%2F/q", {"arguments": {"x-message-deduplication": is_on}}).status < 300
        watched.run(1_000)
        for job in jobs:
            submit_job(client, "q", job)
        client.flush()
        watched.run(1_000)
        shown = api("GET", "queues/%2F/q").json
        assert (shown["messages"], shown.get("unique_ids")) == expected


UNIQUE = {"x-message-deduplication": True}


def with_jobs(jobs: Iterable[str], **queues: dict[str, Any]) -> tuple[SimCluster, SimulatedApi]:
    """Each queue is in a shard of its own, and the first has the jobs."""
    cluster = started()
    for node, (name, arguments) in enumerate(queues.items(), 1):
        declare(cluster, client_of(cluster, node), name, arguments, durable=True)
    client = client_of(cluster, 1)
    for job in jobs:
        submit_job(client, next(iter(queues)), job)
    client.flush()
    wait(cluster, 200)
    return cluster, apis_of(cluster)[3]


def move(api: SimulatedApi, **more: int) -> tuple[int, int, int]:
    answer = api("POST", "queues/%2F/old/messages/move", {"all": True, "to": "q", **more}).json
    assert "moved" in answer, answer
    return answer["moved"], answer.get("duplicates", 0), answer.get("no_room", 0)


def test_a_move_counts_the_duplicates_of_its_own_messages() -> None:
    cluster, api = with_jobs("ababababab" + "ac", old={}, q=UNIQUE)
    publisher = client_of(cluster, 2)
    for _ in range(500):
        submit_job(publisher, "q", "z")
    publisher.flush()
    assert move(api) == (3, 9, 0)
    assert move(api) == (0, 9, 0)


def test_a_move_leaves_what_a_full_unique_queue_has_no_room_for() -> None:
    _, api = with_jobs("abc", old={}, q=UNIQUE | {"x-max-length": 1, "x-overflow": "reject-publish"})
    assert move(api, limit=1) == (1, 0, 0)
    assert move(api) == (0, 0, 2)


def test_a_move_counts_each_duplicate_once_if_the_forwarding_node_dies() -> None:
    cluster, api = with_jobs([f"{number}" for number in range(600)] * 2, old={}, q=UNIQUE)
    core = cluster.cores[2]
    source, target = (core.metadata.topology.queue("/", name) for name in ("old", "q"))
    forwarder = known_leader(core, source.group)

    def crash_at_first_arrival() -> None:
        if core.shards[target.group].counts(target.uid)[0]:
            cluster.crash(forwarder)
        else:
            cluster.world.after(1, crash_at_first_arrival)

    crash_at_first_arrival()
    assert move(api) == (600, 600, 0)
    assert forwarder not in cluster.running()


def test_a_redrive_counts_the_duplicates() -> None:
    dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-max-length": 1}
    cluster, api = with_jobs("ababab", q=UNIQUE | dead_letters, dead={})
    assert api("PATCH", "queues/%2F/q", {"arguments": {"x-max-length": 9}}).status < 300
    wait(cluster, 1_000)
    answer = api("POST", "queues/%2F/dead/messages/redrive", {"all": True}).json
    assert (answer["redriven"], answer["duplicates"], answer["left"]) == (1, 4, 0)


def test_a_dead_letter_that_a_unique_queue_drops_is_in_its_books() -> None:
    dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q", "x-max-length": 0}
    cluster, api = with_jobs("aab", old=dead_letters, q=UNIQUE)
    wait(cluster, 1_000)
    shown = api("GET", "queues/%2F/q").json
    assert (shown["messages"], shown["books"]["left"]) == (2, {"duplicate": 1})


def test_unique_until_is_checked_and_can_be_set_by_a_policy_or_live() -> None:
    cluster, api = with_jobs("", q=UNIQUE)
    worker = client_of(cluster, 2)
    wrong = api("PUT", "policies/%2F/p", {"pattern": "", "definition": {"unique-until": "started"}})
    assert "expected acked or delivered" in wrong.json["reason"]
    changes = [
        ("PUT", "policies/%2F/p", {"pattern": "", "definition": {"unique-until": "delivered"}}, 0),
        ("PATCH", "queues/%2F/q", {"arguments": {"x-unique-until": "acked"}}, 1),
    ]
    for *request, ids_in_use in changes:
        assert api(*request).status < 300
        wait(cluster, 1_000)
        submit_job(worker, "q", "a")
        worker.amqp.get(1, "q")
        worker.flush()
        wait(cluster, 1_000)
        assert api("GET", "queues/%2F/q").json["unique_ids"] == ids_in_use
