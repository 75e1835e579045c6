"""The kinds of random runs, each by the name that `python -m tests.sim --workload` takes.

`swarm` draws any mix of parts. The other mixes are fixed: they dwell on one subject, and planted bugs have their seeds.
"""

import random
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from tests.sim import recovery, swarm
from tests.sim.backups import Backups, Relay
from tests.sim.faults.damage import Damage
from tests.sim.faults.rebuilds import Rebuilds
from tests.sim.features import chosen
from tests.sim.features.key_order import KeyOrder
from tests.sim.features.replay import Replays
from tests.sim.links.hops import Shovel
from tests.sim.links.part import Links
from tests.sim.memory.part import SmallMemory
from tests.sim.moves import Moves
from tests.sim.mqtt.part import Mqtt
from tests.sim.operators import Hollowing
from tests.sim.part import Part
from tests.sim.play import Play
from tests.sim.protocols.stream import StreamProtocol
from tests.sim.queues import Amqp091, Declarations, ExclusiveQueues, OneQueue, Purges, Queues, SteadyConsumers
from tests.sim.republishing.part import Republishing
from tests.sim.rollbacks import story
from tests.sim.run import Report, Run
from tests.sim.standby import disasters
from tests.sim.standby.part import PlannedSwitch, Standby, WorkQueue
from tests.sim.streams.part import Streams
from tests.sim.workers import Workers

MODES = ("safety", "liveness")
EVENTS = 2_000


def _plain(run: Run) -> list[Part]:
    parts = [Queues(run), Amqp091(run), Purges(run), ExclusiveQueues(run, 0.6), Declarations(run, 0.6)]
    return [*parts, SteadyConsumers(run)] if run.mode == "liveness" else parts


def queues(
    seed: int, mode: str = "safety", *, events: int = EVENTS, has_fixed_members: bool = False, nodes: int = 0
) -> Run:
    run = Run(seed, mode, has_fixed_members=has_fixed_members, nodes=nodes)
    run.parts = [*_plain(run), *chosen(run), Play(run, events)]
    return run


fixed = partial(queues, has_fixed_members=True)


def moves(seed: int, mode: str = "safety") -> Run:
    """No move succeeds while a node is away, so the quiet time is long."""
    run = Run(seed, mode, has_fixed_members=seed % 2 == 1)
    run.parts = [*_plain(run), *chosen(run), Moves(run), Play(run, EVENTS, quiet_ms=700)]
    return run


def mqtt(seed: int, mode: str = "safety") -> Run:
    run = Run(seed, mode, has_fixed_members=seed % 2 == 1)
    run.is_upgraded = False
    run.parts = [Mqtt(run), OneQueue(run), Play(run, (1_500, 6_000)[seed % 2], quiet_ms=150)]
    return run


def backups(seed: int, mode: str = "safety") -> Run:
    run, rng = Run(seed, mode), random.Random(f"relays of {seed}")
    run.shards = 3
    relays = [Relay(run, rng, f"relay{number}") for number in range(2)]
    run.parts = [*_plain(run), *chosen(run)[:1], *relays, Backups(run, ("first", "second")), Play(run, 3_000)]
    return run


def standby(seed: int, *, keep_trace: bool = False) -> Report:
    """A seed has few parts, so that a thousand take minutes."""
    if seed % 10 == 0:
        return disasters.tell(
            disasters.Rollback if seed % 20 else disasters.Recovery, seed, keep_trace=keep_trace
        )
    rng = random.Random(f"parts of {seed}")
    run = Run(seed, has_fixed_members=seed % 16 > 0, nodes=rng.choice((1, 1, 1, 1, 3, 3, 3, 3, 3, 4)))
    run.is_upgraded = run.drains_everywhere = False
    run.traits -= {"idle", "newer command"}
    run.shards = rng.choice((1, 2, 2))
    run.limits.actor_ms, run.limits.fault_ms = rng.choice((50, 100)), rng.choice((40, 100, 200))
    features = chosen(run)[:1] if rng.random() < 0.3 else []
    run.parts = [*(features or [WorkQueue(run, rng)]), Relay(run, rng, "relay")]
    if rng.random() < 0.1:
        run.parts.append(Moves(run))
    if rng.random() < 0.2 and not run.is_calm:
        run.parts.append(Hollowing(run, rng))
    if rng.random() < 0.25:
        run.parts.append(Backups(run, restores=0, pause_ms_max=500))
    kind = PlannedSwitch if seed % 3 == 1 and not run.is_calm else Standby
    run.parts += [kind(run, pause_ms_max=100), Play(run, ms=900, quiet_ms=150)]
    return run.execute(keep_trace=keep_trace)


def streams(seed: int, mode: str = "safety") -> Run:
    run, rng = Run(seed, mode, has_fixed_members=seed % 5 > 0), random.Random(f"streams of {seed}")
    run.is_upgraded, run.shards = False, rng.choice((1, 2))
    run.limits.actor_ms = max(run.limits.actor_ms, 30)  # or few faults would fit into the events
    run.parts = [Streams(run, rng), (Replays, KeyOrder)[seed // 2 % 2](run, rng)]
    if seed % 4 == 3:
        run.parts.append(Moves(run))
    run.parts += [*([] if seed % 3 else [Backups(run)]), Play(run, 1_500, quiet_events=500)]
    return run


def groups(seed: int, mode: str = "safety") -> Run:
    run, rng = Run(seed, mode, has_fixed_members=seed % 5 > 0), random.Random(f"groups of {seed}")
    run.is_upgraded = run.drains_everywhere = False
    run.shards, run.limits.actor_ms, run.limits.fault_ms = 1, 30, rng.choice((100, 200, 400))
    run.parts = [StreamProtocol(run, rng), Play(run, ms=1_500, quiet_ms=300)]
    return run


def limits(seed: int, mode: str = "safety") -> Run:
    """A seed of the swarm with its faults and operators, but without the queues of other features."""
    names = swarm.drawn(seed) - (swarm.NOT_ON_TOUR - {*swarm.OCCASIONS}) - {"stream protocol", *swarm.TOURED}
    return swarm.staged(seed, names - {"careless clients"} | {"delivery limits"})


def workers(seed: int, mode: str = "safety") -> Run:
    run = Run(seed, mode, has_fixed_members=seed % 4 > 0)
    run.is_upgraded, run.limits.actor_ms, run.limits.fault_ms = False, 20, max(run.limits.fault_ms, 300)
    run.parts = [OneQueue(run), Workers(run, random.Random(f"workers of {seed}"))]
    run.parts += [*([] if seed % 3 else [Moves(run)]), Play(run, ms=1_500, quiet_ms=500)]
    return run


def links(seed: int, mode: str = "safety") -> Run:
    rng = random.Random(f"links of {seed}")
    nodes, second = rng.choice(((3, 3), (3, 1), (3, 1), (3, 1), (4, 1), (1, 1)))
    run = _run_for_links(seed, mode, rng, nodes)
    run.parts = [Links(run, rng, [[Shovel] * rng.choice((1, 2, 2, 2, 3))], second), Play(run, ms=1_500)]
    return run


def republishing(seed: int, mode: str = "safety") -> Run:
    """Each seed has the next kind of link between two clusters, or has one cluster."""
    rng, crossings = random.Random(f"republishing of {seed}"), (None, *swarm.CROSSINGS.values())
    crossing = crossings[seed % len(crossings)]
    run = _run_for_links(seed, mode, rng, rng.choice((1, 3)))
    sites = Links(run, rng, [], int(crossing is not None))
    run.parts = [sites, Republishing(run, rng, sites, crossing), Play(run, ms=900, quiet_ms=200)]
    return run


def _run_for_links(seed: int, mode: str, rng: random.Random, nodes: int) -> Run:
    """The clusters fail seldom enough for the links to get somewhere between their own faults."""
    run = Run(seed, mode, has_fixed_members=True, nodes=nodes, traits=set())
    limits = run.limits
    limits.faults["crash"], limits.fault_ms, limits.actor_ms = 6, rng.choice((200, 400, 800)), 40
    limits.election_ticks, limits.heartbeat_ticks, limits.silent_ms_max = 5, 2, rng.choice((400, 1_000))
    return run


def rebuilds(seed: int, mode: str = "safety") -> Run:
    run = Run(seed, mode, has_fixed_members=seed % 3 > 0, nodes=4 if seed % 5 == 0 else 3)
    run.traits -= {"damage on all nodes"}
    run.limits.actor_ms, run.limits.fault_ms = max(run.limits.actor_ms, 50), max(run.limits.fault_ms, 200)
    run.parts = [*_plain(run), *chosen(run)[:2], *([] if seed % 2 else [Moves(run)])]
    run.parts += [Rebuilds(run), Play(run, ms=1_500, quiet_ms=400)]
    return run


def damage(seed: int, mode: str = "safety") -> Run:
    traits = {"spared stores", "full disks"} if seed % 3 == 2 else {"spared stores"}
    run = Run(seed, mode, has_fixed_members=True, nodes=3, traits=traits)
    limits = run.limits
    limits.faults |= dict.fromkeys(
        ("crash", "crash_mid_turn", "crash_all", "sync_fails", "lose_disk", "old_disk"), 0
    )
    limits.actor_ms, limits.fault_ms = max(limits.actor_ms, 100), max(limits.fault_ms, 400)
    run.parts = [*_plain(run), *chosen(run)[:2], *([] if seed % 3 else [Moves(run)])]
    run.parts += [Damage(run), Play(run, ms=2_500, quiet_ms=500)]
    return run


def memory(seed: int, mode: str = "safety", *, greeds: Sequence[str] = ()) -> Run:
    """Without `greeds`, the seed draws them."""
    rng = random.Random(f"memory of {seed}")
    run = Run(seed, mode, has_fixed_members=True, nodes=rng.choice((1, 3, 3, 4)), traits=set())
    run.limits.fault_ms = rng.choice((200, 400, 800))
    run.parts = [SmallMemory(run, rng, is_alone=True, greeds=greeds), Play(run, ms=1_500, quiet_ms=1_500)]
    return run


class Workload(NamedTuple):
    """`run` takes a seed, one of `modes`, and whether to keep the whole trace."""

    about: str
    run: Callable[[int, str, bool], Report]
    modes: tuple[str, ...] = ("safety",)


def _mix(about: str, staged: Callable[[int, str], Run], modes: tuple[str, ...] = ("safety",)) -> Workload:
    return Workload(about, lambda seed, mode, keep: staged(seed, mode).execute(keep_trace=keep), modes)


WORKLOADS: dict[str, Workload] = {
    "swarm": Workload(
        "each seed draws its own mix of all features, and its mode",
        lambda seed, _, keep: swarm.run(seed, keep_trace=keep),
    ),
    "held": _mix(
        "the mixes of the swarm, while nodes go back and forth in an upgrade that is held open",
        lambda seed, _: swarm.staged(seed, swarm.drawn(seed, is_held=True)),
    ),
    "queues": _mix("the features of queues, while the members change", queues, MODES),
    "fixed": _mix("the same with fixed members, and denser faults", fixed, MODES),
    "mqtt": _mix("MQTT's clients; odd seeds have fixed members", mqtt, MODES),
    "moves": _mix("queues move all the time; odd seeds have fixed members", moves, MODES),
    "streams": _mix(
        "streams, order by key and replay, with backups; every fifth seed changes its members", streams
    ),
    "groups": _mix("the stream protocol: named publishers, and single active consumers", groups),
    "limits": _mix("delivery rates, limits and fairness, with the faults and operators of the swarm", limits),
    "workers": _mix("workers share a prefetch among queues; every third seed moves these", workers),
    "links": _mix("a chain of shovels in two clusters", links),
    "republishing": _mix("workers publish their jobs again, through wait queues and links", republishing),
    "rebuilds": _mix("nodes lose single replicas; every third seed changes its members", rebuilds),
    "damage": _mix(
        "damage on several nodes at once, beside lost disks; every third seed has full disks", damage
    ),
    "memory": _mix("greedy clients fill small nodes, and an operator follows the alarm", memory),
    "backups": _mix("backups during the faults, and their restores", backups),
    "standby": Workload(
        "a standby follows, and is promoted; every tenth seed has a recovery or a rollback",
        lambda seed, _, keep: standby(seed, keep_trace=keep),
    ),
    "rollbacks": Workload(
        "clients outlive forced switches, restores and recoveries",
        lambda seed, _, keep: story.tell(seed, keep_trace=keep),
    ),
    "recovery": Workload(
        "a majority is lost, and an operator recovers",
        lambda seed, _, keep: recovery.tell(seed, keep_trace=keep),
    ),
}


class Case(NamedTuple):
    """All that decides the story of a run."""

    workload: str
    mode: str
    seed: int

    def run(self, *, keep_trace: bool = False) -> Report:
        return WORKLOADS[self.workload].run(self.seed, self.mode, keep_trace)

    def __str__(self) -> str:
        return f"--workload {self.workload} --mode {self.mode} --seeds {self.seed}"
