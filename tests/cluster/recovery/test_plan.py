"""Which groups a recovery restarts, from which replica, and what it refuses."""

from dataclasses import replace

import pytest

from cluster.membership import roster_changes
from cluster.membership.roster_changes import ChangeRefused
from cluster.recovery.plan import Plan, Report, make_plan
from cluster.recovery.survey import Loss, ReplicaReport
from cluster.replication import version
from cluster.roster import LeaveReason, Profile, Roster, State
from cluster.types import Configuration
from tests.rosters import roster_of

THREE = Configuration((1, 2, 3))
FIVE = Configuration((1, 2, 3, 4, 5))


def replica(node: int, *configurations: Configuration, last: int = 10, **fields) -> ReplicaReport:
    whole = ReplicaReport(
        node, 2, last, last, ((last, 2),), configurations or (THREE,), True, version.RELEASE_0_4
    )
    return replace(whole, **fields)


def blank(node: int) -> ReplicaReport:
    return replica(node, last=0, terms=((0, 0),), is_whole=False, version=version.FIRST)


def plan_of(nodes: int | Roster, lost: str, *replicas: ReplicaReport, contacts: tuple[int, ...] = ()) -> Plan:
    """For a cluster without shards."""
    roster = roster_of(nodes, shards=0) if isinstance(nodes, int) else nodes
    return make_plan(roster, lost.split(), {each.node: Report(contacts, {0: each}) for each in replicas})


def outcome(plan: Plan) -> tuple[int, Loss]:
    (restart,) = plan.restarts
    return restart.source, restart.loss


def test_roster_fences_the_lost_and_keeps_the_replicas() -> None:
    roster = roster_changes.set_state(roster_of(3, shards=0), 1, State.LEAVING, LeaveReason.DRAINED)
    after = plan_of(roster, "n2 n3", replica(1)).roster
    assert Roster.decode(after.encode()) == after
    assert (after.generation, after.replicas, after.ids(State.ACTIVE)) == (1, 3, [1])
    assert [(each.name, each.departure, each.may_rejoin) for each in after.tombstones] == [
        ("n2", LeaveReason.LOST, False),
        ("n3", LeaveReason.LOST, False),
    ]
    assert after.has_removed(roster.next_id), "the lost nodes may have given it out"


def test_most_advanced_survivor_is_the_source_at_a_term_above_all() -> None:
    plan = plan_of(5, "n3 n4 n5", replica(1, FIVE, term=9), replica(2, FIVE, last=12))
    assert (outcome(plan), plan.restarts[0].term) == ((2, Loss.NEWEST), 10)


def test_later_term_does_not_win_over_an_entry_that_a_survivor_has_committed() -> None:
    """Figure 8 of the Raft paper: a leader of term 4 has committed the entry of term 2."""
    overruled = replica(1, FIVE, commit=9, terms=((9, 1), (10, 3)))
    assert outcome(plan_of(5, "n3 n4 n5", overruled, replica(2, FIVE))) == (2, Loss.NEWEST)


@pytest.mark.parametrize(("last", "source"), [(9, 2), (10, 2), (11, 1)])
def test_recovering_replica_is_the_source_only_if_it_is_ahead(last: int, source: int) -> None:
    plan = plan_of(3, "n3", replica(1, last=last, is_whole=False), replica(2))
    assert outcome(plan) == (source, Loss.NEWEST)


@pytest.mark.parametrize(
    ("survivor", "loss"),
    [
        (replica(1, Configuration((1, 2))), Loss.NONE),
        (replica(1, Configuration((1, 2)), THREE), Loss.NEWEST),
        (replica(1, Configuration((2, 3))), Loss.NEWEST),
        (replica(1, Configuration((1,), outgoing=(1, 2, 3))), Loss.NONE),
        (replica(1, Configuration((1,)), Configuration((1, 2))), Loss.NONE),
        (replica(1, is_whole=False), Loss.UNKNOWN),
    ],
    ids=["two voters", "a pending third", "a learner", "joint", "about to lose its quorum", "incomplete"],
)
def test_loss_is_none_only_if_no_quorum_was_without_a_survivor(survivor: ReplicaReport, loss: Loss) -> None:
    assert outcome(plan_of(3, "n2 n3", survivor)) == (1, loss)


def test_blank_replacement_does_not_count_as_alive() -> None:
    plan = plan_of(3, "n2 n3", replica(1), blank(2), contacts=(1, 2))
    assert list(plan.roster.members) == [1]


def test_second_run_has_the_same_plan_and_spares_a_new_member_of_a_lost_name() -> None:
    first = plan_of(3, "n2 n3", replica(1))
    second = plan_of(first.roster, "n3 n2", replica(1))
    assert (second.id, second.roster, second.is_begun) == (first.id, first.roster, True)
    grown = roster_changes.admit(first.roster, Profile("n2"), ())
    last = plan_of(grown, "n2 n3", replica(1, Configuration((1,))), blank(first.roster.next_id))
    assert (last.roster, last.restarts) == (grown, ())


@pytest.mark.parametrize(
    ("lost", "replicas", "contacts", "words"),
    [
        ("n2 n9", [replica(1)], (), "has no node 'n9'"),
        ("n2 n3", [replica(1), replica(2)], (), "n2 is alive"),
        ("n2 n3", [replica(1)], (3,), "n3 is alive"),
        ("n2", [replica(1)], (), "no answer from n3"),
        ("n3", [replica(1), replica(2)], (), "`warren drain n3`"),
        ("n2 n3", [blank(1)], (), "no surviving node has a copy of the definitions"),
        ("n1 n2 n3", [blank(1)], (), "no node would be left"),
        (
            "n2 n3",
            [replica(1, version=version.RELEASE_0_4 - 1)],
            (),
            "its data are older than release 0.4",
        ),
    ],
)
def test_refusals(lost: str, replicas: list[ReplicaReport], contacts: tuple[int, ...], words: str) -> None:
    with pytest.raises(ChangeRefused, match=words):
        plan_of(3, lost, *replicas, contacts=contacts)


def plan_of_shard(lost: str, *replicas: ReplicaReport, answering: tuple[int, ...] = (1, 2, 3, 4)) -> Plan:
    """Of seven nodes with one shard. The metadata has its majority."""
    shards = {each.node: {1: each} for each in replicas}
    reports = {node: Report((), {0: replica(node, FIVE)} | shards.get(node, {})) for node in answering}
    return make_plan(roster_of(7, shards=1), lost.split(), reports)


def test_shard_that_nobody_has_restarts_empty_on_the_same_node_whoever_has_begun_to_copy_it() -> None:
    plans = [plan_of_shard("n5 n6 n7", *each) for each in ([], [blank(1)], [blank(2), blank(4)])]
    assert {(plan.id, outcome(plan)) for plan in plans} == {(plans[0].id, (2, Loss.ALL))}
    assert plans[0].losses == {1: Loss.ALL}


def test_surplus_copy_is_better_than_none_and_is_kept() -> None:
    lost = Configuration((5, 6, 7))
    plan = plan_of_shard("n5 n6 n7", replica(3, lost), replica(4, lost, last=7))
    assert (outcome(plan), plan.keepers) == ((3, Loss.NEWEST), {1: (3, 4)})


def test_node_to_which_a_shard_moves_is_alive_but_a_voter_without_its_copy_is_not() -> None:
    incoming, wiped = (replace(blank(4), configurations=(Configuration((n, 6, 7)),)) for n in (5, 4))
    with pytest.raises(ChangeRefused, match="n4 is alive"):
        plan_of_shard("n4 n5 n6 n7", incoming)
    assert list(plan_of_shard("n4 n5 n6 n7", wiped).roster.members) == [1, 2, 3]
