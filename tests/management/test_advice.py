"""Each alarm about the cluster is raised in the simulator, and ends when the test does what its text says."""

from collections.abc import Callable
from dataclasses import asdict
from functools import partial
from typing import Any

import pytest

from cluster.membership import roster_changes
from cluster.replication.envelope import Health
from cluster.roster import Profile, State
from node.cli.status_tables import render
from node.management.alarms import members, replicas
from node.protocols.amqp091.wire.methods import QueueDelete
from tests.management.advice import advice_of, command_in, named_after
from tests.management.api.simulated import apis_of
from tests.management.lost_disk import lose_disk
from tests.management.simulated_status import HOUR, DamagedMessage
from tests.management.watched import Watched
from tests.node.parts import health_of, host_of, known_leader, replica_at, replica_set_of
from tests.sim.faults.scripted import cut
from tests.sim.recovery import recover
from tests.sim.steps import client_of, declare, publish, record_of, wait

Remedy = Callable[[Watched, str], None]


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(members, "DOWN_MS_MAX", 6_000)
    monkeypatch.setattr(members, "MOVE_WAITING_MS_MAX", 2_000)


def start(watched: Watched, text: str) -> None:
    for node in named_after("start", text):
        watched.cluster.world.start(node)


def drain(watched: Watched, text: str) -> None:
    api = apis_of(watched.cluster)[min(watched.cluster.running())]
    assert api("POST", "cluster/drain", {"names": command_in(text, "drain")}).status == 200
    watched.settle()


def replace(watched: Watched, text: str) -> None:
    assert "with an empty data directory" in text and "`warren" not in text
    for node in named_after("start", text):
        watched.cluster.join(f"n{node}")


def give_up(watched: Watched, text: str) -> None:
    flag, names = command_in(text, "recover")
    assert flag == "--lost"
    survivor = next(node for node in watched.cluster.running() if f"n{node}" not in names.split(","))
    recover(watched.cluster, survivor, *names.split(","))


def assert_well(watched: Watched) -> None:
    """No other alarm takes the place of the one that has ended, but that nodes are missing after a recovery."""
    watched.run_until(
        lambda: all(set(watched.alarms(node)) <= {"few_replicas"} for node in watched.cluster.running())
    )
    watched.run_until(lambda: all(shard.leader for shard in watched.first.status().shards))


def with_stopped_shard() -> tuple[Watched, list[int]]:
    """Five nodes, of which two voters of shard 1 are down."""
    watched = Watched(5)
    dead = list(watched.cluster.roster.placements[1].voters[-2:])
    for node in dead:
        watched.cluster.crash(node)
    return watched, dead


@pytest.mark.parametrize(("nodes", "remedy"), [(3, start), (3, replace), (4, drain)])
def test_one_node_is_down(nodes: int, remedy: Remedy) -> None:
    watched = Watched(nodes)
    watched.cluster.crash(nodes)
    with watched.advice_of("nodes_down") as text:
        remedy(watched, text)
    assert_well(watched)


@pytest.mark.parametrize("remedy", [start, give_up])
def test_two_of_five_nodes_are_down(remedy: Remedy) -> None:
    watched, dead = with_stopped_shard()
    with watched.advice_of("nodes_down") as text, watched.advice_of("no_leader") as other:
        for each in (other, *[watched.note(f"n{node}") for node in dead]):
            assert each.endswith(text[text.index("start n") :])
        assert "warren drain" not in text
        remedy(watched, text)
    assert_well(watched)


@pytest.mark.parametrize(
    ("nodes", "names"), [(3, "nodes_down"), (2, "no_majority, no_leader"), (5, "nodes_down, no_leader")]
)
def test_dead_nodes_are_one_alarm_for_people_and_each_kind_for_programs(nodes: int, names: str) -> None:
    watched, dead = with_stopped_shard() if nodes == 5 else (Watched(nodes), [nodes])
    if nodes < 5:
        watched.cluster.crash(nodes)
    watched.run_until(lambda: ", ".join(watched.alarms()) == names)
    status = watched.first.status()
    assert {alarm.down for alarm in status.alarms} == {tuple(f"n{node}" for node in sorted(dead))}
    shown = render(asdict(status) | {"queues": []})
    assert shown.split("\nalarms\n")[1] == f"  {names}: {status.alarms[0].text}"


@pytest.mark.parametrize("route", ["drain", pytest.param("all-but", marks=pytest.mark.long), "member"])
def test_drain_that_could_not_end_is_refused_with_what_helps(route: str) -> None:
    watched, dead = with_stopped_shard()
    watched.run(4_000)
    running = watched.cluster.running()
    api = apis_of(watched.cluster)[running[0]]
    answer = api(
        *{
            "drain": ("POST", "cluster/drain", {"names": [f"n{node}" for node in dead]}),
            "all-but": ("PUT", "cluster/members", {"names": [f"n{node}" for node in running]}),
            "member": ("PUT", f"cluster/members/n{dead[0]}/drain", None),
        }[route]
    )
    assert (answer.status, watched.moves()) == (400, [])
    assert command_in(answer.json["reason"], "recover") == ["--lost", f"n{dead[0]},n{dead[1]}"]


def test_drain_that_began_before_the_loss_was_noticed_says_what_helps() -> None:
    watched, dead = with_stopped_shard()
    watched.drain(*[f"n{node}" for node in dead])
    with watched.advice_of("move_stuck") as text:
        assert all("`warren recover" in move.waits_for for move in watched.moves() if move.kind == "drain")
        give_up(watched, text)
    assert_well(watched)


def test_drain_that_waits_is_cancelled() -> None:
    watched = Watched(4)
    watched.cluster.crash(2)
    watched.drain("n4")
    with watched.advice_of("move_stuck") as text:
        (name,) = command_in(text, "undrain")
        watched.cluster.request(1, partial(roster_changes.undrain, name=name))


def test_move_of_a_queue_waits_for_a_node() -> None:
    watched = Watched(3)
    cluster = watched.cluster
    declare(cluster, client_of(cluster, 1), "q", durable=True)
    record = record_of(cluster)
    leader = known_leader(cluster.cores[1], record.group)
    cluster.crash(leader % 3 + 1)
    watched.run(3_000)
    move = {"shard": record.group % cluster.shards + 1}
    assert apis_of(cluster)[leader]("POST", "queues/%2F/q/move", move).status == 200
    with watched.advice_of("move_stuck", leader) as text:
        cluster.world.start(*named_after("start or drain", text))
    watched.run_until(lambda: record_of(cluster).group == move["shard"])


def follow_manual(watched: Watched, text: str) -> None:
    assert "Disaster recovery in the manual" in text
    recover(watched.cluster, 1, *[f"n{node}" for node in named_after("start", text)])


@pytest.mark.parametrize("remedy", [start, follow_manual])
def test_majority_is_down(remedy: Remedy) -> None:
    watched = Watched(3)
    watched.cluster.crash(2)
    watched.cluster.crash(3)
    with watched.advice_of("no_majority") as text:
        remedy(watched, text)
    assert_well(watched)


def test_node_that_is_cut_off_does_not_recommend_a_recovery() -> None:
    """The others serve, so it would make a second cluster."""
    watched = Watched(3)
    watched.cluster.world.isolate(1)
    watched.run_until(lambda: {"no_majority", "no_leader"} <= watched.alarms(1).keys())
    assert "may be serving without this node" in watched.alarms(1)["no_majority"]
    assert "warren recover" not in str(watched.status(1).status())


def test_nodes_that_run_and_refuse_are_neither_to_be_started_nor_given_up() -> None:
    watched = Watched(3)
    watched.cluster.world.isolate(1)
    watched.refusals |= dict.fromkeys((2, 3), "has another cluster_secret")
    with watched.advice_of("no_majority") as text:
        assert "n2 has another cluster_secret" in text
        assert not any("start n" in each or "recover" in each for each in watched.alarms().values())
        watched.refusals.clear()
        watched.cluster.world.heal()


def repair_links(watched: Watched, node: int, others: list[int]) -> None:
    for other in others:
        for link in ((node, other), (other, node)):
            watched.cluster.world.rules[link].cut = False


def test_node_is_cut_off_from_a_shard() -> None:
    watched = Watched(7)
    watched.settle()
    metadata, *shards = (placement.voters for placement in watched.cluster.roster.placements)
    shard = next(each for each in shards if 1 not in each and len(set(metadata) - set(each)) >= 3)
    cut(watched.cluster, *[(1, voter) for voter in shard])
    with watched.advice_of("cut_off") as text:
        assert not any("start n" in each for each in watched.alarms().values())
        repair_links(watched, 1, named_after("repair its links to", text))


def test_link_is_broken() -> None:
    watched = Watched(3)
    cut(watched.cluster, (2, 3))
    with watched.advice_of("partition") as text:
        node, other = named_after("reach each other:", text)
        repair_links(watched, node, [other])


def test_node_that_resyncs_asks_to_start_no_node_that_runs() -> None:
    watched = Watched(3)
    watched.step_ms = 5
    lose_disk(watched, 3)
    with watched.advice_of("healing", 3) as text:
        assert text.endswith("wait, and keep the other nodes running")


@pytest.mark.parametrize("remedy", [start, give_up])
def test_node_resyncs_while_another_is_down(remedy: Remedy) -> None:
    watched = Watched(3)
    watched.cluster.crash(2)
    lose_disk(watched, 3)
    watched.run(8_000)
    with watched.advice_of("healing", 3) as text:
        assert named_after("start", text) == [2]
        assert "empty data directory" not in watched.alarms(1)["nodes_down"]
        remedy(watched, text)
    assert_well(watched)


def test_two_of_three_nodes_have_lost_their_data() -> None:
    watched = Watched(3)
    lose_disk(watched, 2)
    lose_disk(watched, 3)
    with watched.advice_of("no_leader") as text:
        assert "start n" not in text
        # They may lack different groups.
        assert text.index("wait as long as") < text.index("put the lost data")
        give_up(watched, text)


@pytest.mark.parametrize("adds_a_node", [False, True])
def test_too_few_replicas(adds_a_node: bool) -> None:
    watched = Watched(3)
    watched.cluster.request(1, partial(roster_changes.set_replicas, replicas=4))
    with watched.advice_of("few_replicas") as text:
        if adds_a_node:
            assert "add nodes" in text
            watched.cluster.join("n4")
        else:
            (count,) = command_in(text, "replicas")
            watched.cluster.request(1, partial(roster_changes.set_replicas, replicas=int(count)))
    watched.settle()
    assert watched.alarms() == {}


def test_voters_share_a_host() -> None:
    watched = Watched(3)
    for node, host in enumerate("aab", start=1):
        watched.cluster.register(node, Profile(f"n{node}", host=host))
    with watched.advice_of("placement") as text:
        assert text.endswith("add a node on another host")
        watched.cluster.join("n4", host="c")
    watched.settle()
    assert watched.alarms() == {}


def test_peer_is_low_on_disk_or_memory() -> None:
    watched = Watched(3)
    health_of(watched.cluster.cores[2]).set_shortage(Health.LOW_ON_DISK)
    health_of(watched.cluster.cores[3]).set_shortage(Health.LOW_ON_MEMORY)
    with watched.advice_of("peer_disk") as disk, watched.advice_of("peer_memory") as memory:
        for text, shortage in ((disk, Health.LOW_ON_DISK), (memory, Health.LOW_ON_MEMORY)):
            for node in named_after("is low on", text):
                health_of(watched.cluster.cores[node]).shortage &= ~shortage


def test_low_disk_of_a_peer_is_not_said_to_block_publishers_that_go_on() -> None:
    watched = Watched(4)
    health_of(watched.cluster.cores[4]).set_shortage(Health.LOW_ON_DISK)
    watched.run_until(lambda: "blocked" in watched.alarms().get("peer_disk", ""))
    watched.run_until(lambda: "blocked" not in watched.alarms()["peer_disk"])
    client = client_of(watched.cluster, 1)
    declare(watched.cluster, client, "q", durable=True)
    assert publish(watched.cluster, client, "q") == [True]


def test_recovery_that_is_not_needed_names_what_helps() -> None:
    watched = Watched(3)
    watched.cluster.crash(3)
    watched.run(1_000)
    with pytest.raises(
        roster_changes.ChangeRefused, match="add nodes, and then `warren drain n3`"
    ) as refusal:
        recover(watched.cluster, 1, "n3")
    watched.cluster.join("n4")
    watched.run_until(lambda: len(watched.cluster.roster.ids(State.ACTIVE)) == 4)
    watched.run(1_000)
    drain(watched, str(refusal.value))
    assert [member.name for member in watched.first.status().members] == ["n1", "n2", "n4"]


def test_clock_is_wrong() -> None:
    watched = Watched(3, walls_ms={1: HOUR, 2: 0, 3: 0})
    with watched.advice_of("clock", 1) as text:
        assert "correct it, then restart this node" in text
        watched.cluster.crash(1)
        wait(watched.cluster, 10)
        watched.cluster.world.nodes[1].wall_ms = 0
        watched.cluster.world.start(1)
        watched.run(2 * replicas.SKEW_DURATION_MS_MAX)
    assert_well(watched)


def test_clocks_were_ahead() -> None:
    watched = Watched(1, walls_ms={1: 4_000})
    watched.cluster.crash(1)
    watched.cluster.world.nodes[1].wall_ms = 0
    watched.cluster.world.start(1)
    with watched.advice_of("time") as text:
        assert "until they have caught up" in text


class Compared(Watched):
    """Three nodes with the queue q, whose replicas are compared every second."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr("cluster.repair.consistency_check.COMPARE_MS", 1_000)
        monkeypatch.setattr("cluster.repair.consistency_check.FIRST_CHECK_DELAY_MS", 100)
        super().__init__(3)
        self.client = client_of(self.cluster, 1)
        declare(self.cluster, self.client, "q", durable=True)
        self.run(3_000)
        self.queue = self.cluster.cores[1].metadata.topology.queue("/", "q")


def test_two_replicas_differ_while_the_third_is_down(monkeypatch: pytest.MonkeyPatch) -> None:
    watched = Compared(monkeypatch)
    cluster = watched.cluster
    cluster.crash(3)
    replica_at(cluster.cores[2], watched.queue.group).rolling_hash.value ^= 1
    publish(cluster, watched.client, "q")
    with watched.advice_of("replicas_differ") as text:
        start(watched, text)
        watched.run_until(lambda: host_of(cluster.cores[2]).consistency_check.resync_lock.is_complete)
        lose_disk(watched, 2)  # as its shell does
    assert_well(watched)


def test_all_replicas_of_a_queue_differ(monkeypatch: pytest.MonkeyPatch) -> None:
    watched = Compared(monkeypatch)
    for node, core in watched.cluster.cores.items():
        machine = core.shards[watched.queue.group]

        def drifted(start: int, size: int, node: int = node, real: Any = machine.checksums) -> Any:
            sums, rest = real(start, size)
            return {
                uid: each ^ node if uid == watched.queue.uid else each for uid, each in sums.items()
            }, rest

        monkeypatch.setattr(machine, "checksums", drifted)
    publish(watched.cluster, watched.client, "q")
    with watched.advice_of("replicas_differ") as text:
        assert "in queue 'q'" in text and "delete these queues" in text
        watched.client.amqp.send(1, QueueDelete(queue="q"))
        watched.client.flush()


def damage_alarm(damaged: DamagedMessage, name: str) -> Callable[[], str | None]:
    return lambda: next((alarm.text for alarm in damaged.status.alarms() if alarm.name == name), None)


def test_message_is_damaged_on_all_nodes_that_run() -> None:
    damaged = DamagedMessage(1, 2)
    damaged.cluster.crash(3)
    damaged.run(5_000)
    with advice_of("damaged_messages", damage_alarm(damaged, "damaged_messages")) as text:
        for node in named_after("start", text):
            damaged.cluster.world.start(node)
        damaged.run(3_000)


def test_message_is_damaged_on_all_nodes_that_have_their_data() -> None:
    damaged = DamagedMessage(1, 2)
    damaged.cluster.crash(3)
    damaged.run(3_000)
    damaged.cluster.join("n3")
    damaged.run(3_000)
    with advice_of("damaged_messages", damage_alarm(damaged, "damaged_messages")) as text:
        assert "1 of queue 'q'" in text and text.endswith("by deleting their queues")
        damaged.client.amqp.send(1, QueueDelete(queue="q"))
        damaged.run(15_000)
    assert not replica_set_of(damaged.cluster.cores[3]).is_recovering


def test_message_is_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replicas, "LOSS_ALARM_MS", 8_000)
    damaged = DamagedMessage(1, 2, 3)
    damaged.run(15_000)
    with advice_of("lost_messages", damage_alarm(damaged, "lost_messages")) as text:
        assert text.endswith("this alarm ends after a day")
        damaged.run(replicas.LOSS_ALARM_MS)


def test_status_does_not_say_no_alarms_beside_a_node_that_has_just_died() -> None:
    watched = Watched(3)

    def last_line() -> str:
        return render(asdict(watched.first.status()) | {"queues": []}).splitlines()[-1]

    assert last_line() == "no alarms"
    watched.cluster.crash(2)
    watched.run(500)
    assert last_line().startswith("n2 is down")
