"""Searches for a seed that detects a planted bug: for one mutant or, as `python -m tests.sim.hunt`, for all."""

import argparse
import gc
import inspect
import multiprocessing
import re
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count, islice
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from node.session.forwarding import dead_lettering
from tests.cluster import upgrade_mutants, upgrades
from tests.cluster.raft import mutants as raft_mutants
from tests.cluster.raft.simulation import Simulation
from tests.sim import swarm, workloads
from tests.sim.features import chosen
from tests.sim.mutants import (
    backups,
    books,
    careless,
    clocks,
    damage,
    dedup,
    defaults,
    delivery_limits,
    disks,
    divergence,
    general,
    groups,
    hollowing,
    key_order,
    links,
    local_readers,
    members,
    memory,
    moves,
    mqtt,
    partitions,
    protocols,
    queues,
    quiescence,
    read_ahead,
    read_gate,
    recovery,
    relay,
    released,
    replay,
    republishing,
    returns,
    rollbacks,
    stalls,
    standby,
    streams,
    tracing,
    unique,
    work,
)
from tests.sim.rollbacks import story
from tests.sim.run import Run
from tests.sim.scripts import SCRIPTS
from tests.sim.standby import disasters
from tests.sim.workloads import Case


def _where_of(features: str) -> str:
    return "defaults-" + features.lower().replace(",", "").replace(" ", "-")


MUTANTS = {
    "cluster": [
        *general.MUTANTS,
        *queues.MUTANTS,
        *disks.MUTANTS,
        *clocks.MUTANTS,
        *read_ahead.MUTANTS,
        *partitions.MUTANTS,
        *books.MUTANTS,
        *read_gate.MUTANTS,
    ],
    "liveness": partitions.LIVENESS_MUTANTS,
    "members": [*members.MUTANTS, *relay.MOVE_MUTANTS],
    "cut-off-holder": partitions.CUT_OFF_HOLDER_MUTANTS,
    "stale": partitions.STALE_NODE_MUTANTS,
    "old-disk": disks.OLDER_DISK_MUTANTS,
    "late-writes": disks.LATE_WRITE_MUTANTS,
    "damage": damage.MUTANTS,
    "outage": members.OUTAGE_MUTANTS,
    "removed": members.REMOVED_NODE_MUTANTS,
    "stall": stalls.MUTANTS,
    "idle": quiescence.MUTANTS,
    "calm": members.CALM_MUTANTS,
    "drain": members.DRAIN_MUTANTS,
    "relay": relay.MUTANTS,
    "backlogs": moves.MUTANTS,
    "streams": [*streams.MUTANTS, *key_order.MUTANTS, *replay.MUTANTS],
    "groups": [*groups.MUTANTS, *memory.STREAM_MUTANTS],
    "readers": local_readers.MUTANTS,
    "swarm": [
        *hollowing.MUTANTS,
        *protocols.MUTANTS,
        *released.MUTANTS,
        *tracing.MUTANTS,
        *memory.SWARM_MUTANTS,
    ],
    **{f"greedy-{greed}": planted for greed, planted in memory.LIMIT_MUTANTS.items()},
    **{_where_of(features): planted for features, planted in defaults.MUTANTS.items()},
    "careless": careless.MUTANTS,
    "limits": delivery_limits.MUTANTS,
    "unique": unique.MUTANTS,
    "window": dedup.MUTANTS,
    "steps": work.MUTANTS,
    "job-steps": work.JOB_MUTANTS,
    "returns": returns.MUTANTS,
    "replays": replay.REPEATED_REPLAY_MUTANTS,
    "expiry": released.EXPIRY_MUTANTS,
    "restored-link": released.RESTORED_LINK_MUTANTS,
    "links": links.MUTANTS,
    "republishing": republishing.MUTANTS,
    "mqtt": mqtt.MUTANTS,
    "late-filters": mqtt.LATE_FILTER_MUTANTS,
    "succession": mqtt.SUCCESSION_MUTANTS,
    "repeats": [*mqtt.REPEAT_MUTANTS, *released.REPEAT_MUTANTS],
    "restart": general.RESTART_MUTANTS,
    "moved-dead": moves.DEAD_LETTER_MUTANTS,
    "unbound": links.UNBOUND_MUTANTS,
    "overtaken": links.OVERTAKEN_MUTANTS,
    "in-doubt": links.IN_DOUBT_MUTANTS,
    "reused-id": mqtt.REUSED_ID_MUTANTS,
    "late-values": mqtt.LATE_VALUE_MUTANTS,
    "late-copies": mqtt.LATE_COPY_MUTANTS,
    "meters": mqtt.METER_MUTANTS,
    "wills": mqtt.WILL_MUTANTS,
    "pulls": released.PULL_MUTANTS,
    "backup": backups.MUTANTS,
    "standby": standby.MUTANTS,
    "rollback": standby.ROLLBACK_MUTANTS,
    "core": raft_mutants.MUTANTS,
    "upgrade": upgrade_mutants.MUTANTS,
    "busy-upgrade": upgrade_mutants.BUSY_MUTANTS,
    "replica": divergence.MUTANTS,
    "recovery": recovery.MUTANTS,
    "rollbacks": rollbacks.MUTANTS,
    "source-back": rollbacks.SOURCE_MUTANTS,
}
PLANTED = [
    (where, number, mutant.__name__)
    for where, planted in MUTANTS.items()
    for number, (mutant, _) in enumerate(planted)
]
"""Where, its number there, and its name."""
SEEDS_MAX = 300
RAFT_EVENTS = 3_000
STALE = ("AttributeError", "NameError", "TypeError")
"""What code that has changed under a mutant fails with: then nothing was noticed but the mutant itself."""
MEASURED = ("long step", "uncounted memory")
"""The violations that only a run finds which `is_measured`. The hunt for any other bug measures nothing."""


class HuntResult(NamedTuple):
    """How a mutant was found; `seed` 0: it was not."""

    name: str
    where: str
    seed: int
    tried: int
    what: str
    seconds: float


def _failure_of(workload: str, mode: str = "safety") -> Callable[[int], str]:
    return lambda seed: Case(workload, mode, seed).run().failure


def _failure_with(*features: str) -> Callable[[int], str]:
    """Only these features of the swarm, so that a new feature does not change the story of a seed."""
    return lambda seed: swarm.staged(seed, set(features)).execute().failure


def _failure_of_greed(greed: str) -> Callable[[int], str]:
    return lambda seed: workloads.memory(seed, greeds=[greed]).execute().failure


def _relay_failure(seed: int) -> str:
    """Gateways that get far, although their frames are lost or late."""
    run = workloads.fixed(seed, nodes=4)
    run.limits.faults, run.limits.relay_trouble = {"transfer": 1}, 40
    return run.execute().failure


def _job_step_failure(seed: int) -> str:
    """Few dead letters may be in flight, so that those which expire together are more."""
    run = swarm.staged(seed, {"TTL", "stranded letters"})
    run.limits.constants.append((dead_lettering, "IN_FLIGHT_MAX", 1))
    return run.execute().failure


def _core_failure(seed: int) -> str:
    simulation = Simulation(seed)
    try:
        simulation.run(RAFT_EVENTS)
        simulation.calm()
    except Exception as error:  # whatever it is, the mutant shows
        return f"{type(error).__name__}: {error}"
    return ""


def _replica_failure(seed: int) -> str:
    """Only what the replicas find out by themselves counts, and only if they name the one that is wrong."""
    failure = RUNS["cluster"](seed)
    return failure if failure.startswith(STALE) or divergence.FOUND in failure else ""


RUNS = {
    "swarm": lambda seed: swarm.run_without_limits(seed).failure,
    "careless": _failure_with("careless clients"),
    "unique": _failure_with("unique jobs"),
    "readers": _failure_with("stream protocol", "local reading"),
    "window": _failure_with("dedup window"),
    "late-writes": _failure_with("late writes"),
    "steps": _failure_with("wide fanouts", "policies"),
    "job-steps": _job_step_failure,
    "returns": _failure_with("delivery limit"),
    "replays": _failure_with("replay", "calm"),
    "expiry": _failure_with("queue expiry"),
    "restored-link": _failure_with("links", "backups"),
    "cluster": _failure_of("fixed"),
    "liveness": _failure_of("fixed", "liveness"),
    "members": _failure_of("queues"),
    **{name: lambda seed, script=script: script(seed).execute().failure for name, script in SCRIPTS.items()},
    **{
        name: _failure_of(name)
        for name in ("streams", "groups", "limits", "links", "mqtt", "recovery", "rollbacks", "standby")
    },
    "republishing": _failure_of("republishing"),
    "damage": _failure_of("damage"),
    **{f"greedy-{greed}": _failure_of_greed(greed) for greed in memory.LIMIT_MUTANTS},
    **{_where_of(features): _failure_with(*features.split(", ")) for features in defaults.MUTANTS},
    "relay": _relay_failure,
    "backup": _failure_of("backups"),
    "rollback": lambda seed: disasters.tell(disasters.Rollback, seed).failure,
    "source-back": lambda seed: story.tell(seed, story.SourceGoesBack).failure,
    "core": _core_failure,
    "upgrade": upgrades.failure,
    "busy-upgrade": lambda seed: upgrades.failure(seed, upgrades.BusyUpgrade),
    "replica": _replica_failure,
}


def has_feature(mutant: Any, seed: int) -> bool:
    """Whether a seed has what the bug needs, if it names anything: features of `swarm`, or one of `chosen`."""
    needed = getattr(mutant, "needs", set())
    if isinstance(needed, set):
        return needed <= swarm.drawn(seed)
    return any(type(each) is needed for each in chosen(Run(seed, has_fixed_members=True)))


def _seeds(mutant: Any, known_seed: int) -> Iterator[int]:
    if known_seed:
        yield known_seed
    yield from (seed for seed in count(1) if seed != known_seed and has_feature(mutant, seed))


def hunt(where: str, number: int, seeds_max: int = SEEDS_MAX) -> HuntResult:
    """Plant one mutant, and run its known seed and then others, until one fails."""
    mutant, known_seed = MUTANTS[where][number]
    run, found_as = RUNS[where], getattr(mutant, "found_as", "")
    begun = time.monotonic()
    tried = 0
    with pytest.MonkeyPatch.context() as patch:
        is_measured = isinstance(found_as, str) and found_as.startswith(MEASURED)
        patch.setattr("tests.sim.run.MEASURED_CHANCE", int(is_measured))
        try:
            mutant(patch)
        except AttributeError as error:
            return HuntResult(mutant.__name__, where, 0, 0, f"stale: {error}", time.monotonic() - begun)
        for seed in islice(_seeds(mutant, known_seed), seeds_max):
            tried += 1
            failure = run(seed)
            if failure.startswith(STALE):
                return HuntResult(
                    mutant.__name__, where, 0, tried, f"stale: {failure}", time.monotonic() - begun
                )
            if failure and failure.startswith(found_as):
                return HuntResult(mutant.__name__, where, seed, tried, failure, time.monotonic() - begun)
    return HuntResult(mutant.__name__, where, 0, tried, "not found", time.monotonic() - begun)


def _hunt(seeds_max: int, job: tuple[str, int]) -> HuntResult:
    return hunt(*job, seeds_max)


def with_seed(source: str, name: str, old_seed: int, seed: int) -> str:
    """The text of a module of mutants, in which one has a new known seed. Raises LookupError."""
    renewed, rows = re.subn(rf"\({name}, {old_seed}\)", f"({name}, {seed})", source)
    if rows != 1:
        raise LookupError(f"{rows} rows are ({name}, {old_seed})")
    return renewed


def _renew(mutant: Any, old_seed: int, seed: int) -> None:
    file = Path(inspect.getfile(mutant))
    try:
        file.write_text(with_seed(file.read_text(), mutant.__name__, old_seed, seed))
    except LookupError as error:
        print(f"  renew its seed yourself, because in {file.name} {error}")


def main() -> int:
    """Plant all mutants one by one; 1 if one of them lives."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim.hunt", description=__doc__)
    parser.add_argument("names", nargs="*", help="only mutants whose names hold one of these")
    parser.add_argument("--where", nargs="+", choices=MUTANTS, help="only the mutants of these simulations")
    parser.add_argument("--seeds-max", type=int, default=SEEDS_MAX, help="for each; 1: only its known seed")
    parser.add_argument("--renew", action="store_true", help="write down the seeds that a search has found")
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--skip-core", action="store_true", help="not those of tests/cluster/raft/mutants.py")
    args = parser.parse_args()
    jobs = [
        (where, number)
        for where, number, name in PLANTED
        if not (args.skip_core and where == "core")
        and where in (args.where or MUTANTS)
        and (not args.names or any(wanted in name for wanted in args.names))
    ]
    alive = 0
    print(f"{'mutant':<50} {'where':<8} {'seed':>5} {'tried':>5} {'s':>6}  found as")
    with multiprocessing.get_context("fork").Pool(args.jobs) as pool:
        results = pool.imap(partial(_hunt, args.seeds_max), jobs)
        for (where, number), found in zip(jobs, results, strict=True):
            alive += found.seed == 0
            what = found.what.partition("\n")[0][:90]
            print(
                f"{found.name:<50} {found.where:<8} {found.seed:>5} {found.tried:>5} {found.seconds:>6.1f}  {what}",
                flush=True,
            )
            mutant, known_seed = MUTANTS[where][number]
            if args.renew and found.seed not in (0, known_seed):
                _renew(mutant, known_seed, found.seed)
    print(f"{len(jobs) - alive} of {len(jobs)} planted bugs were found")
    return 1 if alive else 0


if __name__ == "__main__":
    gc.freeze()
    gc.set_threshold(50_000)  # a run has few cycles to collect
    sys.exit(main())
