"""Swarm testing: each seed draws its own mix of features, most of which are absent, so that none hides the others.

Each feature has a coin of its own. So a new row changes only the seeds that draw it. Coins would too seldom bring
three features together, so some seeds are tours, which move several kinds of queues during a backup, a standby's round
or an upgrade.
"""

import random
from collections.abc import Iterable, Iterator, Set
from dataclasses import replace
from itertools import combinations

from tests.sim import features, pace
from tests.sim.backups import Backups, Relay
from tests.sim.careless.part import CarelessClients
from tests.sim.fanout import WideFanout
from tests.sim.faults.late_writes import LateWrites
from tests.sim.faults.long_stop import LongStop
from tests.sim.features.dead_letter_targets import FullTarget, MissingTarget
from tests.sim.features.dedup_window import DedupLimits
from tests.sim.features.delivery_limits import DeliveryLimits
from tests.sim.features.key_order import KeyOrder
from tests.sim.features.late_commits import LateCommits
from tests.sim.features.owned import OwnedQueue
from tests.sim.features.replay import Replays
from tests.sim.features.shared_ids import SharedIds
from tests.sim.features.stranded import StrandedLetters
from tests.sim.features.unconfirmed import Unconfirmed
from tests.sim.features.unique import UniqueJobs
from tests.sim.links.hops import (
    Amqp10Shovel,
    Bridge,
    DeadLetters,
    FederatedExchange,
    FederatedQueue,
    Hop,
    Shovel,
    StreamShovel,
)
from tests.sim.links.part import Links
from tests.sim.memory.part import SmallMemory
from tests.sim.moves import BusyMoves, Moves, Tour
from tests.sim.mqtt.part import Mqtt
from tests.sim.operators import HeldUpgrade, Hollowing, Policies, RollingUpgrade
from tests.sim.part import Part
from tests.sim.play import Play
from tests.sim.protocols.local_readers import LocalReaders
from tests.sim.protocols.parts import Amqp10, Stomp
from tests.sim.protocols.stream import StreamProtocol
from tests.sim.queues import Amqp091, Declarations, ExclusiveQueues, OneQueue, Purges, Queues
from tests.sim.republishing.part import Republishing
from tests.sim.run import Report, Run
from tests.sim.standby.part import PlannedSwitch, Standby
from tests.sim.streams.part import Streams
from tests.sim.tracing import Tracing

PLAY_MS = 900
QUIET_MS = 200
BUSY_NODES = 4
BUSY_QUIET_MS = 800
"""Busy queues move only among more nodes than replicas, and only while all are well."""
TOUR_EVERY, TOUR_RESTS = 11, (5, 9)
"""A seed is a tour if it leaves one of these rests. No other trait goes by that divisor."""
TOUR_SHIFT_MS = 300
"""The faults of a tour begin so much later, because no cutover begins while a node is away."""
OTHER_REPLICAS = (1, 1, 2, 2, 4, 5)
"""In place of the default. The small numbers come more often, because their runs cost less."""
ACTOR_MS = (10, 20)
"""For each part that has clients. So a large mix costs little more than a small one."""


class Row:
    """Args:
    chance: that a seed draws the feature. 0: it follows from others, or from the seed's `Limits`.
    evidence: the counts of a report, of which one shows that the feature has acted.
    """

    def __init__(self, chance: float, *evidence: str) -> None:
        self.chance, self.evidence = chance, evidence


QUEUE_FEATURES: dict[str, tuple[type[features.Feature], str]] = {
    "TTL": (features.TimeToLive, "ttl: expired"),
    "drop-head": (features.DropHead, "length: maxlen"),
    "reject-publish": (features.RejectPublish, "refuse: refused"),
    "priorities": (features.Priorities, "prio: delivered"),
    "single active": (features.SingleActive, "single: delivered"),
    "delivery limit": (features.Retries, "retry: delivery_limit"),
    "delays": (features.Delays, "delay: delivered"),
    "deduplication": (features.Dedup, "dedup: repeated"),
    "dedup window": (DedupLimits, "window: dropped"),
    "consumer timeout": (features.Timeouts, "slow: timed out"),
    "queue expiry": (features.Expiring, "brief: expired"),
    "transactions": (features.Transactions, "tx: committed"),
    "reply-to": (features.Replies, "asks: answered"),
    "changed arguments": (features.ArgumentChanges, "online: changed"),
    "message operations": (features.MessageOps, "picked: operations"),
    "pauses": (features.Pausing, "paused: seen paused"),
    "ending queues": (features.EndingQueues, "ending: rejected"),
    "order by key": (KeyOrder, "deliveries by key"),
    "replay": (Replays, "replayed"),
    "late commits": (LateCommits, "late: rolled back"),
    "unique jobs": (UniqueJobs, "unique: dropped"),
    "shared ids": (SharedIds, "steps: delivered"),
    "missing targets": (MissingTarget, "unbound: expired"),
    "full targets": (FullTarget, "crowded: maxlen"),
    "no confirms": (Unconfirmed, "unconfirmed: delivered"),
    "owned queues": (OwnedQueue, "owned: delivered"),
}
CLIENTS: dict[str, type[Part]] = {"AMQP 0-9-1": Amqp091, "AMQP 1.0": Amqp10, "STOMP": Stomp}
"""They share `Queues`."""
SMALL_PARTS: dict[str, type[Part]] = {
    "purges": Purges,
    "exclusive queues": ExclusiveQueues,
    "declarations": Declarations,
}
CHAINS: dict[str, type[Hop]] = {
    "shovels": Shovel,
    "federated queues": FederatedQueue,
    "federated exchanges": FederatedExchange,
    "MQTT bridges": Bridge,
    "chained dead letters": DeadLetters,
    "AMQP 1.0 shovels": Amqp10Shovel,
}
"""The first hop of each. Others may follow."""
CROSSINGS = {name: kind for name, kind in CHAINS.items() if kind is not DeadLetters}
"""The links that can carry republished messages to the second cluster, and back."""
FEATURES: dict[str, Row] = {
    "AMQP 0-9-1": Row(0.25, "amqp091 confirms"),
    "AMQP 1.0": Row(0.2, "amqp10 deliveries"),
    "STOMP": Row(0.2, "stomp deliveries"),
    "MQTT": Row(0.17, "MQTT arrivals"),
    **{name: Row(0.13, evidence) for name, (_, evidence) in QUEUE_FEATURES.items()},
    "delivery limits": Row(0.9, "limited: assignments"),
    "careless clients": Row(1, "careless: flows that went on"),
    "stranded letters": Row(0, "stranded: expired"),
    "purges": Row(0.15, "purged"),
    "exclusive queues": Row(0.15, "deliveries of exclusive queues"),
    "declarations": Row(0.15, "declarations seen elsewhere"),
    "wide fanouts": Row(0.15, "wide deliveries"),
    "streams": Row(0.2, "stream reads"),
    "stream protocol": Row(0.15, "stream chunks"),
    "local reading": Row(0.5, "local chunks"),  # of a seed with the stream protocol
    **{name: Row(0.35, f"through {kind.title}") for name, kind in CHAINS.items()},
    "links from streams": Row(0, "through shovel from a stream"),
    "links to streams": Row(
        0, *[f"through {each.title} to a stream" for each in (Shovel, FederatedExchange, Bridge)]
    ),
    "dead letters to streams": Row(0, "through dead letters to a stream"),
    "republishing": Row(0.1, "republished"),
    **{
        f"republishing through {name}": Row(0, f"republished through {kind.title}")
        for name, kind in CROSSINGS.items()
    },
    "restored links": Row(0, "restored links"),
    "tracing": Row(0.3, "notes of timelines"),
    "policies": Row(0.25, "policies for all queues"),
    "backups": Row(0.15, "restores"),
    "standby": Row(0.15, "forced promotions", "planned promotions"),
    "queue moves": Row(0.35, "queues moved with messages"),
    "moves to clients": Row(0.1, "busy queues chosen"),
    "hollowing": Row(0.25, "hollowed entries"),
    "upgrade": Row(0.2, "upgrades of a group"),
    "members": Row(0.2, "single changes", "joint changes"),
    "other replicas": Row(0.3, *[f"replicas = {count}" for count in OTHER_REPLICAS]),
    "long stops": Row(0.12, "long stops"),
    "gateways": Row(0, "relayed effects"),
    "crashes": Row(0, "crashes"),
    "partitions": Row(0, "cut_off", "cut_link", "cut_one_way", "refuse_link"),
    "lost disks": Row(0, "resyncs"),
    "damaged rows": Row(0, "damaged rows"),
    "clock jumps": Row(0, "clock_jump"),
    "full disks": Row(0.15, "full disk"),
    "slow nodes": Row(0.15, "slow nodes"),
    "cold disks": Row(0.25, "cold reads"),
    "late writes": Row(0.1, "overtaken writes"),
    "small memory": Row(0.1, "memory alarms ended by their remedy"),
    "lasting faults": Row(0.12, "lasting faults"),
    # The rest counts for no pair. Most are traits of `Run`.
    "links": Row(0.27),  # without it no chain is drawn, since a second cluster is costly
    "republishing across": Row(0.6),  # of a seed with a second cluster
    "planned switch": Row(0.5),  # of a standby, if it may close all clients
    "calm": Row(0.15),
    "processes": Row(0.25),
    "damage on all nodes": Row(0.1),
    "unplaced": Row(0.3),
    "idle": Row(0.05),
    "newer command": Row(0.2),
    "mistaken clients": Row(0.5),  # of a seed with AMQP 0-9-1 or STOMP
    "poison messages": Row(0.5),  # of a seed with a delivery limit
    "many ids": Row(0.3),  # of a seed with deduplication or shared ids
    "late wills": Row(0.5),  # of a seed with MQTT
}
PAIRS = list(combinations([name for name, each in FEATURES.items() if each.evidence], 2))
TOURED = (
    "delays",
    "stranded letters",
    "shovels",
    "streams",
    "priorities",
    "order by key",
    "replay",
    "deduplication",
)
TOURED_A_RUN = 4
REPUBLISHING = {"republishing", "republishing across"}
OCCASIONS = ("backups", "standby", "upgrade")
NOT_ON_TOUR = {
    *QUEUE_FEATURES,
    *CLIENTS,
    *SMALL_PARTS,
    *CHAINS,
    *OCCASIONS,
    *("MQTT", "wide fanouts", "streams", "links", "moves to clients", "calm", "small memory"),
    *REPUBLISHING,
}
"""They make way, so that a tour costs no more than another seed."""


def drawn(seed: int, *, is_held: bool = False) -> set[str]:
    names = {
        name for name, each in FEATURES.items() if random.Random(f"{name} in {seed}").random() < each.chance
    }
    if seed % TOUR_EVERY in TOUR_RESTS:
        names = names - NOT_ON_TOUR | _draw_tour(seed)
    if is_held:
        names = names - {"calm"} | {"upgrade", "held"}
    if "upgrade" in names:  # their parts need the newest release from the start
        names -= {"AMQP 1.0 shovels", "stream protocol", "late commits", "unique jobs", "small memory"}
        names -= {"shared ids", "missing targets", "full targets", "long stops"}
        names -= {"poison messages", "many ids", "late wills"}
    if "calm" in names:
        names -= {"long stops"}
    if names & {"calm", "stream protocol"}:  # their checks let no client and no new name be refused
        names -= {"small memory"}
    return names if "links" in names else names - CHAINS.keys()


def _draw_tour(seed: int) -> set[str]:
    rng = random.Random(f"tour of {seed}")
    names = {"tour", "queue moves", rng.choice(OCCASIONS), *rng.sample(TOURED, TOURED_A_RUN)}
    return names | {"links"} if "shovels" in names else names


def staged(seed: int, names: Set[str]) -> Run:
    """The run of a seed with these features."""
    rng = random.Random(f"swarm of {seed}")
    mode = "liveness" if "lasting faults" in names else "safety"
    nodes, quiet_ms = (BUSY_NODES, BUSY_QUIET_MS) if "moves to clients" in names else (0, QUIET_MS)
    replicas = 3
    if "other replicas" in names:
        nodes, replicas = _draw_replicas(seed, mode, nodes)
    run = Run(
        seed, mode, has_fixed_members="members" not in names, nodes=nodes, replicas=replicas, traits=names
    )
    run.changes[f"replicas = {replicas}"] += 1
    run.drains_everywhere = False
    pace.draw(run.limits, random.Random(f"steps of {seed}"))
    run.parts = list(_with_clients(run, rng, names))
    slowness = 1 if run.has_fixed_members else 2  # a change of members takes seconds
    run.limits.actor_ms = max(len(run.parts), 3) * rng.choice(ACTOR_MS) * slowness
    run.limits.fault_ms = rng.choice((40, 100, 200))
    if "delivery limits" in names:
        run.parts.append(DeliveryLimits(run, random.Random(f"delivery limits of {seed}")))
    run.parts += _of_operators(run, rng, names)
    if "small memory" in names:
        run.parts.append(SmallMemory(run, random.Random(f"memory of {seed}")))
    if "careless clients" in names:
        run.parts.append(CarelessClients(run, random.Random(f"careless clients of {seed}")))
    if "late writes" in names:
        run.parts.append(LateWrites(run))
    if "long stops" in names:
        run.parts.append(LongStop(run))
    shift_ms = TOUR_SHIFT_MS if "tour" in names and not run.is_upgraded else 0
    run.parts.append(Play(run, ms=PLAY_MS * slowness - shift_ms, quiet_ms=quiet_ms + shift_ms))
    run.parts.insert(0, run.exit_checks)
    return run


def _draw_replicas(seed: int, mode: str, nodes: int) -> tuple[int, int]:
    """Returns the nodes and the replicas. A lasting fault must leave a quorum, and given `nodes` a gateway."""
    rng = random.Random(f"replicas of {seed}")
    least, most = 3 if mode == "liveness" else 1, nodes - 1 if nodes else max(OTHER_REPLICAS)
    replicas = rng.choice([count for count in OTHER_REPLICAS if least <= count <= most] or [3])
    return nodes or max(replicas, rng.choice((2, 3, 3))), replicas


def _with_clients(run: Run, rng: random.Random, names: Set[str]) -> Iterator[Part]:
    shared = [kind(run) for name, kind in CLIENTS.items() if name in names]
    yield Queues(run) if shared else OneQueue(run)
    yield from shared
    yield from (kind(run) for name, kind in SMALL_PARTS.items() if name in names)
    for name, (kind, _) in QUEUE_FEATURES.items():
        if name in names:
            yield kind(run, rng)
            if kind.is_open and shared:
                run.routes.append(("", kind.name, (kind.name,)))
    if "stranded letters" in names:
        yield StrandedLetters(run, rng)
    if "MQTT" in names:
        yield Mqtt(run)
    yield from _with_links(run, rng, names)
    if "streams" in names:
        yield Streams(run, rng)
    if "stream protocol" in names:
        protocol = StreamProtocol(run, rng)
        if "local reading" in names:
            yield LocalReaders(run, rng, protocol)
        yield protocol
    if "wide fanouts" in names:
        yield WideFanout(run, rng)


def _with_links(run: Run, rng: random.Random, names: Set[str]) -> Iterator[Part]:
    """Republishing across two clusters takes the place of one chain, so that it adds little to a seed's time."""
    firsts = [first for name, first in CHAINS.items() if name in names]
    crossings = [kind for kind in firsts if kind in CROSSINGS.values() and "republishing across" in names]
    crossing = rng.choice(crossings) if crossings else None
    plans = [_draw_hops(rng, first) for first in firsts if first is not crossing]
    if names >= {"links", "backups"}:
        plans.append([StreamShovel])
    if plans and "tour" in names:
        links = Links(run, rng, plans[:1], 1, has_backlog=True)
    elif plans or crossing:
        links = Links(run, rng, plans, rng.choice((1, 1, 1, 3)), stream_ratio=rng.choice((0, 0.5, 1)))
    elif "republishing" in names:
        links = Links(run, rng, [], 0)
    else:
        return
    yield links
    if crossing or "republishing" in names:
        yield Republishing(run, rng, links, crossing)


def _draw_hops(rng: random.Random, first: type[Hop]) -> list[type[Hop]]:
    """A federated queue pulls only for a consumer, which neither dead letters nor another federated queue are."""
    kinds = (Shovel,) if first is FederatedQueue else (Shovel, Shovel, FederatedQueue, DeadLetters)
    return [first, rng.choice(kinds)] if rng.random() < 0.6 else [first]


def _of_operators(run: Run, rng: random.Random, names: Set[str]) -> Iterator[Part]:
    since = max(part.since for part in run.parts)
    if "policies" in names:
        yield Policies(run, rng)
    if "hollowing" in names and not run.is_calm:
        yield Hollowing(run, rng)
    if names & {"backups", "standby"}:
        yield Relay(run, rng, "relay")
    if "backups" in names:
        yield Backups(run, restores=1, pause_ms_max=500)
    if "moves to clients" in names:
        yield BusyMoves(run)
    elif "queue moves" in names:
        yield Tour(run) if "tour" in names else Moves(run)
    if "tracing" in names:
        yield Tracing(run)
    if "standby" in names:
        may_switch = not (run.is_calm or run.is_upgraded or run.mode == "liveness")
        yield (PlannedSwitch if may_switch and "planned switch" in names else Standby)(run, pause_ms_max=300)
    if run.is_upgraded:
        yield HeldUpgrade(run, rng) if "held" in names else RollingUpgrade(run, rng, since)


def run(seed: int, *, keep_trace: bool = False) -> Report:
    report = staged(seed, drawn(seed)).execute(keep_trace=keep_trace)
    counts = {name for name, count in (*report.changes.items(), *report.faults.items()) if count}
    return replace(report, features={name for name, each in FEATURES.items() if counts & {*each.evidence}})


def run_without_limits(seed: int) -> Report:
    """For the recorded seeds of other features, whose stories the newer ones would change."""
    newer = {"delivery limits", "unique jobs", "dedup window", "small memory", "local reading", *REPUBLISHING}
    newer |= {"shared ids", "missing targets", "full targets", "no confirms", "owned queues"}
    newer |= {"other replicas", "long stops", "mistaken clients", "poison messages", "many ids", "late wills"}
    newer |= {"careless clients"}
    return staged(seed, drawn(seed) - newer).execute()


def coverage(runs: Iterable[Set[str]]) -> list[str]:
    """Lines that say how often each feature has acted, and which pairs have acted in one run."""
    runs = list(runs)
    met = {pair: sum(pair[0] in each and pair[1] in each for each in runs) for pair in PAIRS}
    acted = {name: sum(name in each for each in runs) for name, each in FEATURES.items() if each.evidence}
    often = sum(count >= 5 for count in met.values())
    lines = [
        "acted: " + ", ".join(f"{name} {count}" for name, count in acted.items()),
        f"met: {sum(map(bool, met.values()))} of {len(PAIRS)} pairs, {often} in 5 seeds or more",
    ]
    for name, count in acted.items():
        if not count:
            lines.append(f"{name} never acted")
        elif never := [b for (a, b), times in met.items() if a == name and acted[b] and not times]:
            lines.append(f"{name} never met: " + ", ".join(never))
    return lines
