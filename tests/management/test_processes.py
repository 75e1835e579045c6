"""What the processes of a node report, folded into one row or one scrape."""

import asyncio

from prometheus_client.parser import text_string_to_metric_families

from node.management.interfaces import MemberStatus, MoveStatus, ReplicaStatus
from node.management.metrics.processes import merge
from node.management.processes import fold_members, fold_moves, fold_node_row, fold_replicas
from node.management.stats.process import unreachable_node_row


def test_members_are_listed_by_node() -> None:
    plain = MemberStatus(2, "n2", "b:1", is_up=True)
    first, second = fold_members(
        [
            MemberStatus(1, "n1", "a:1", is_up=True, votes=2),
            plain,
            MemberStatus(3, "n1+10", "a:10", is_up=False, votes=1),
            MemberStatus(4, "n1+2", "a:2", is_up=True, votes=4),
        ]
    )
    assert second is plain
    assert (first.id, first.name, first.is_up, first.votes) == (1, "n1", True, 7)
    assert [each.name for each in first.processes] == ["n1", "n1+2", "n1+10"]
    assert first.note == "has processes that are down: n1+10"


def test_a_node_that_leaves_is_one_move_and_a_surplus_process_is_its_own() -> None:
    surplus, rebalance = MoveStatus("drain", "n2+2", 1, 9, ""), MoveStatus("rebalance", None, 3, 9, "")
    moves = [MoveStatus("drain", "n1", 7, 9, ""), surplus, MoveStatus("drain", "n1+2", 6, 9, "n3 is down")]
    assert fold_moves([*moves, rebalance]) == [
        MoveStatus("drain", "n1", 4, 9, "n3 is down"),
        surplus,
        rebalance,
    ]


def test_the_replica_with_the_highest_role_stands_for_its_node() -> None:
    replicas = [ReplicaStatus("n1", "learner"), ReplicaStatus("n1+2", "leader", 0)]
    assert fold_replicas(replicas) == [ReplicaStatus("n1", "leader", 0)]


def test_a_node_is_down_when_all_its_processes_are() -> None:
    row = fold_node_row("n1", [unreachable_node_row("n1"), unreachable_node_row("n1+2")])
    assert (row["name"], row["running"], len(row["processes"])) == ("n1", False, 2)


def scrape(number: int, queue: str) -> str:
    return (
        f"# HELP warren_queues Of the cluster.\n# TYPE warren_queues gauge\nwarren_queues {number}.0\n"
        f"# HELP rabbitmq_connections Open.\n# TYPE rabbitmq_connections gauge\nrabbitmq_connections {number}.0\n"
        f"# HELP a_total A.\n# TYPE a_total counter\na_total {number}.0\n"
        f'# HELP b B.\n# TYPE b histogram\nb_bucket{{le="+Inf"}} {number}.0\n'
        f'# HELP ready Ready.\n# TYPE ready gauge\nready{{queue="{queue}"}} {number}\n'
    )


def test_scrapes_are_merged() -> None:
    async def merged() -> bytes:
        return b"".join(
            [part async for part in merge({"n1": scrape(1, "a"), "n1+2": scrape(2, "b} # \u2028c")})]
        )

    families = text_string_to_metric_families(asyncio.run(merged()).decode())
    assert [(each.name, [(sample.labels, sample.value) for sample in each.samples]) for each in families] == [
        ("warren_queues", [({}, 1)]),
        ("rabbitmq_connections", [({}, 3)]),
        ("a", [({"process": "n1"}, 1), ({"process": "n1+2"}, 2)]),
        ("b", [({"le": "+Inf", "process": "n1"}, 1), ({"le": "+Inf", "process": "n1+2"}, 2)]),
        ("ready", [({"queue": "a"}, 1), ({"queue": "b} # \u2028c"}, 2)]),
    ]
