"""What each balancer gains, by counts in a seeded model: python -m bench.balance.

The model calls the product's own functions until none of them changes anything, with all balancers and without each.
It has no time, so it shows where they come to rest, not how soon. A balancer must gain a tenth in some workload.
"""

import argparse
import random
import statistics
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from itertools import product
from math import comb
from unittest import mock

from bench.tables import plain
from cluster.membership import copysets, planner, swaps
from cluster.membership.placement import first_roster
from cluster.membership.roster_changes import admit, set_state
from cluster.membership.usage import Usage
from cluster.roster import Profile, Roster, State
from node.control import queue_placement

SHARDS = 16
RATE_PER_NODE = 10_000
BACKLOG_SHARE = 0.1
"""Of the queues. Each has a backlog of a log-normal size around 1 GiB, and so does not move for the load."""
DISK_BYTES = 500 << 30

SIZES = {"3": [3], "5": [5], "9": [9], "3 to 5": [3, 5], "3 to 9": [3, 9]}
"""The queues are declared at the first size."""
WORKLOADS = {
    "even": lambda _rank: 1.0,
    "imported": lambda _rank: 1.0,
    "skewed": lambda rank: 1 / rank,
    "few busy": lambda rank: float(rank <= 8),
}
"""The weight of each queue's rate. Imported queues are all declared through one node, the others through any."""
AIMS = [
    ("planner", "load"),
    ("copysets", "pairs"),
    ("copysets", "copied"),
    ("swaps", "load"),
    ("swaps", "bytes"),
    ("leader balancer", "load"),
    ("leader balancer", "remote"),
    ("queue placement", "remote"),
    ("queue placement", "load"),
    ("queue moves", "load"),
]
"""Each balancer, and the figures of `Model.figures` that it is there for, or costs."""


@dataclass(slots=True)
class Queue:
    rate: int
    backlog_bytes: int
    client: int
    shard: int


class Model:
    """A cluster that lacks the balancer `without`."""

    def __init__(self, sizes: list[int], queues: int, *, workload: str, seed: int, without: str) -> None:
        self._without = without
        self._copied = 0
        self._queues: list[Queue] = []
        founders = [Profile(f"n{node}") for node in range(1, sizes[0] + 1)]
        self._roster = first_roster(founders, shards=SHARDS, replicas=3)
        self._settle()
        rng = random.Random(seed)
        weights = [WORKLOADS[workload](rank) for rank in range(1, queues + 1)]
        for weight in rng.sample(weights, queues):
            client = 1 if workload == "imported" else rng.randint(1, sizes[0])
            self._declare(round(RATE_PER_NODE * sizes[-1] * weight / sum(weights)), client, rng)
        for size in sizes:
            while (node := self._roster.next_id) <= size:
                self._roster = set_state(admit(self._roster, Profile(f"n{node}"), ()), node, State.ACTIVE)
            self._settle()
        if without == "leader balancer":
            for node in self._roster.members:
                self._restart(node, rng)

    def figures(self) -> dict[str, float]:
        """Less is better in each.

        load, bytes: of the busiest node, against the mean. pairs: the share of the pairs of nodes whose loss stops a
        shard. remote: the share of the messages whose queue is not led by the node that declared it. copied: replicas.
        """
        shards, usage, nodes = self._roster.placements, self._usage(), len(self._roster.members)
        load = self._borne(usage.load)
        for gid, rate in usage.load.items():
            load[shards[gid].leader] += (swaps.LEADER_WEIGHT - 1) * rate
        stored = self._borne(usage.stored)
        remote = sum(each.rate for each in self._queues if shards[each.shard].leader != each.client)
        return {
            "load": max(load.values()) * nodes / load.total(),
            "bytes": max(stored.values()) * nodes / stored.total(),
            "pairs": copysets.count_voter_pairs(each.voters for each in shards[1:]) / comb(nodes, 2),
            "remote": remote / sum(usage.load.values()),
            "copied": self._copied,
        }

    def _declare(self, rate: int, client: int, rng: random.Random) -> None:
        counts = self._counts()
        has_backlog = len(self._queues) % round(1 / BACKLOG_SHARE) == 0
        backlog_bytes = round(rng.lognormvariate(0, 1) * (1 << 30)) * has_backlog
        shard = rng.choice(list(counts))  # as by a hash of its name
        if self._without != "queue placement":
            shard = queue_placement.choose(self._roster, client, counts, list(counts))
        self._queues.append(Queue(rate, backlog_bytes, client, shard))

    def _settle(self) -> None:
        """In the order of their delays in a cluster."""
        while self._plan() or self._move_queues() or self._swap():
            pass

    def _plan(self) -> bool:
        roster, usage = self._roster, self._usage()
        if self._without == "planner":
            return False
        voting = {gid: each.voters for gid, each in enumerate(roster.placements)}
        planned = replace(roster, placements=planner.plan(roster, roster.members, voting, usage))
        gather = (lambda shards, *_: shards) if self._without == "copysets" else copysets.gather
        with mock.patch.object(planner, "gather", gather):
            return self._adopt(planner.add_and_regroup_shards(planned, voting, usage))

    def _swap(self) -> bool:
        return self._without != "swaps" and self._adopt(swaps.swap(self._roster, self._usage()))

    def _adopt(self, roster: Roster) -> bool:
        before, self._roster = self._roster, roster
        for old, new in zip(before.placements[1:], roster.placements[1:], strict=False):
            self._copied += len({*new.voters} - {*old.voters})
        return roster != before

    def _move_queues(self) -> bool:
        roster, counts = self._roster, self._counts()
        if self._without == "queue moves" or len(roster.members) <= roster.voter_count:
            return False
        for source in sorted(counts, key=lambda gid: -counts[gid]):
            movable = (
                u for u, each in enumerate(self._queues) if each.shard == source and not each.backlog_bytes
            )
            if chosen := queue_placement.choose_moves(roster, source, counts, movable):
                for uid, target in chosen.items():
                    self._queues[uid].shard = target
                return True
        return False

    def _restart(self, node: int, rng: random.Random) -> None:
        """Other voters take over what the node led. With the leader balancer the roster's leaders would be back."""
        placements = [
            each._replace(leader=rng.choice([n for n in each.voters if n != node]))
            if each.leader == node
            else each
            for each in self._roster.placements
        ]
        self._roster = replace(self._roster, placements=tuple(placements))

    def _counts(self) -> dict[int, int]:
        counts = Counter(each.shard for each in self._queues)
        return {gid: counts[gid] for gid in range(1, len(self._roster.placements))}

    def _usage(self) -> Usage:
        shards: Collection[int] = range(1, len(self._roster.placements))
        usage = Usage(dict.fromkeys(shards, 0), dict.fromkeys(shards, 0))
        for each in self._queues:
            usage.load[each.shard] += each.rate
            usage.stored[each.shard] += each.backlog_bytes
        stored = self._borne(usage.stored)
        usage.free = {node: DISK_BYTES - stored[node] for node in self._roster.members}
        return usage

    def _borne(self, amounts: Mapping[int, int]) -> Counter[int]:
        total: Counter[int] = Counter()
        for gid, amount in amounts.items():
            for node in self._roster.placements[gid].voters:
                total[node] += amount
        return total


def means(sizes: list[int], seeds: int, *, workload: str, without: str) -> dict[str, float]:
    """Over the seeds, each with 20 and with 200 queues."""
    runs = [
        Model(sizes, queues, workload=workload, seed=seed, without=without).figures()
        for queues, seed in product((20, 200), range(seeds))
    ]
    return {figure: statistics.fmean(each[figure] for each in runs) for figure in runs[0]}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.balance", description="what each balancer gains")
    parser.add_argument("--seeds", type=int, default=10, help="runs of each workload (10)")
    seeds = parser.parse_args().seeds
    table = [["without > with", "figure", "workload", *SIZES]]
    for workload in WORKLOADS:
        found = {
            without: [means(sizes, seeds, workload=workload, without=without) for sizes in SIZES.values()]
            for without in dict.fromkeys(["", *dict(AIMS)])
        }
        for without, figure in AIMS:
            pairs = zip(found[without], found[""], strict=True)
            table.append(
                [without, figure, workload, *[f"{a[figure]:.2f} > {b[figure]:.2f}" for a, b in pairs]]
            )
    print(plain(table))


if __name__ == "__main__":
    main()
