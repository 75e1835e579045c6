"""Rosters and usage as the planner's input, and measures of its output."""

from collections import Counter
from dataclasses import replace

from cluster.membership.planner import add_and_regroup_shards, plan
from cluster.membership.roster_changes import admit, set_state
from cluster.membership.usage import Usage
from cluster.roster import Profile, Roster, State
from tests.rosters import roster_of, with_active

SHARDS = 16
NINE = with_active(roster_of(3, SHARDS), *[f"n{node}+{process}" for node in (1, 2, 3) for process in (2, 3)])
GIB = 1 << 30


def planned(roster: Roster, down: tuple[int, ...] = ()) -> Roster:
    """The next roster of a cluster that has carried out this one."""
    voting = {gid: placement.voters for gid, placement in enumerate(roster.placements)}
    return replace(roster, placements=plan(roster, [n for n in roster.members if n not in down], voting))


def refined(roster: Roster, size_bytes: int = 0) -> Roster:
    voting = {gid: placement.voters for gid, placement in enumerate(roster.placements)}
    return add_and_regroup_shards(planned(roster), voting, Usage(stored=dict.fromkeys(voting, size_bytes)))


def grown(roster: Roster, state: State = State.ACTIVE, zone: str = "", host: str = "") -> Roster:
    node = roster.next_id
    return set_state(admit(roster, Profile(f"n{node}", host=host, zone=zone), ()), node, state)


def moved_votes(before: Roster, after: Roster) -> int:
    return sum(
        len({*b.voters} - {*a.voters}) for a, b in zip(before.placements, after.placements, strict=True)
    )


def usage_of(
    roster: Roster,
    load: dict[int, int] | None = None,
    stored: dict[int, int] | None = None,
    disks: dict[int, int] | None = None,
) -> Usage:
    """Shards that are not named are idle and empty, and disks that are not named have 100 GiB."""
    nothing = dict.fromkeys(range(1, roster.shard_count + 1), 0)
    usage = Usage(nothing | (load or {}), nothing | (stored or {}))
    held = borne(roster, usage.stored)
    usage.free = {node: (disks or {}).get(node, 100 * GIB) - held[node] for node in roster.members}
    return usage


def borne(roster: Roster, amounts: dict[int, int]) -> Counter[int]:
    total: Counter[int] = Counter()
    for gid, amount in amounts.items():
        total.update(dict.fromkeys(roster.placements[gid].voters, amount))
    return total
