"""`warren`, with a planner that puts all shards on the nodes s1, s2 and s3 once they have joined (harness.py)."""

import runpy
from dataclasses import replace

from cluster.membership.lifecycle import Lifecycle
from cluster.roster import Placement, State

STORAGE = ("s1", "s2", "s3")

next_roster = Lifecycle.next_roster


def next_roster_with_storage_nodes(self, roster, now_ms):
    wanted = next_roster(self, roster, now_ms)
    if not any(map(wanted.named, STORAGE)):  # they join in any order
        return wanted
    storage = tuple(node for node in wanted.ids(State.ACTIVE) if wanted.members[node].name in STORAGE)
    placements = roster.placements
    if len(storage) == 3:
        shards = [Placement(storage, storage[gid % 3]) for gid in range(1, len(placements))]
        placements = (placements[0], *shards)
    return replace(wanted, placements=placements, added_shards=roster.added_shards)


if __name__ == "__main__":
    Lifecycle.next_roster = next_roster_with_storage_nodes
    runpy.run_module("node", run_name="__main__")
