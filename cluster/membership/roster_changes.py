"""The changes that nodes and operators make to the roster.

Each is a pure function from a roster to a roster of the same revision, and is idempotent: it returns an equal roster
once its aim is reached. roster_requests.py repeats it until then.
"""

from collections.abc import Collection
from dataclasses import replace

from cluster.roster import NODE_ID_MAX, LeaveReason, Member, Profile, Roster, State, Tombstone, node_name_of

MEMBERS_MAX = 64
"""Each node has four streams to every other one."""
REPLICAS_MAX = 7
FORMER_ADDRESSES_MAX = 4
TOMBSTONES_MAX = 256
"""A node whose tombstone has gone counts as one that was dead: it may join again."""


class ChangeRefused(Exception):
    """The text is one line for the operator: the reason, and what to do."""


class UnknownMember(ChangeRefused):
    def __init__(self, name: str) -> None:
        super().__init__(f"the cluster has no node {name!r}: `warren nodes` lists the members")


def admit(roster: Roster, profile: Profile, running: Collection[int]) -> Roster:
    """Let a node with an empty store join. One that has the name of a member resyncs under that member's id.

    `running`: the members whose processes are known to be alive.
    """
    member = roster.named(profile.name)
    if member is not None:
        if member.profile.store == profile.store:
            return roster
        if member.id in running:
            raise ChangeRefused(f"another node of the name {profile.name!r} is running: choose another name")
        if member.state is not State.JOINING:
            return roster.with_member(_with_profile(member, profile))
        # Two new nodes of one name must never share an id. This member has never voted, so nothing depends on it.
        roster = remove(roster, member.id, LeaveReason.DEAD)
    if len(roster.members) >= MEMBERS_MAX:
        kind = "nodes" if len(roster.node_names) == len(roster.members) else "processes"
        raise ChangeRefused(f"the cluster has {MEMBERS_MAX} {kind}, which is the limit")
    if roster.next_id >= NODE_ID_MAX:  # the last id stands for recoveries
        raise ChangeRefused(f"all {NODE_ID_MAX} node ids are used up: restore a backup into a new cluster")
    joined = roster.with_member(Member(roster.next_id, profile, State.JOINING, roster.revision + 1))
    return replace(joined, next_id=roster.next_id + 1)


def set_profile(roster: Roster, node: int, profile: Profile) -> Roster:
    """Record a member's present name, address and failure domains."""
    member, namesake = roster.members.get(node), roster.named(profile.name)
    if member is None:
        return roster
    if namesake is not None and namesake.id != node:
        raise ChangeRefused(f"another member has the name {profile.name!r}: this node stays {member.name!r}")
    return roster.with_member(_with_profile(member, profile))


def _with_profile(member: Member, profile: Profile) -> Member:
    old, former = member.profile, member.former_addresses
    # A founder's first profile has no store. Its address is from the `peers` of another node, and was never its own.
    if old.store and old.address != profile.address and old.address not in former:
        # The first address stays, because that is the one which settings name.
        former = (*former[:1], *former[1:][2 - FORMER_ADDRESSES_MAX :], old.address)
    return replace(member, profile=profile, former_addresses=former)


def drain(roster: Roster, names: Collection[str], unfit: dict[int, str]) -> Roster:
    """Begin to drain all processes of these nodes, or none. A name that was removed earlier is drained already.

    `unfit`: why a member could take no vote now, such as "is down" or "is low on disk space".
    """
    for name in names:
        _check_node_name(roster, name)
    members = [member for member in roster.members.values() if member.profile.node_name in names]
    if any(member.state is State.ACTIVE for member in members):
        _check_enough_left(roster, names, unfit)
    for member in members:
        if member.departure is not LeaveReason.DRAINED:
            roster = set_state(roster, member.id, State.LEAVING, LeaveReason.DRAINED)
    return roster


def _check_node_name(roster: Roster, name: str) -> None:
    if name in roster.node_names or any(node_name_of(each.name) == name for each in roster.tombstones):
        return
    if roster.named(name) is not None:
        raise ChangeRefused(
            f"{name} is a process of the node {node_name_of(name)}: name the node, or change its setting processes"
        )
    raise UnknownMember(name)


def _check_enough_left(roster: Roster, names: Collection[str], unfit: dict[int, str]) -> None:
    problems: dict[str, str | None] = {}  # by node that stays; one fit process is enough
    for member in roster.members.values():
        name = member.profile.node_name
        if name not in names and member.state is not State.LEAVING and problems.get(name, "") is not None:
            problems[name] = "is still joining" if member.state is State.JOINING else unfit.get(member.id)
    fit_count = sum([problem is None for problem in problems.values()])
    if fit_count >= roster.replicas:
        return
    left = {0: "no node", 1: "only 1 node"}.get(fit_count, f"only {fit_count} nodes")
    replicas = "replica" if roster.replicas == 1 else f"{roster.replicas} replicas"
    text = f"without {', '.join(names)}, {left} could keep the {replicas}"
    causes = [f"{name} {problem}" for name, problem in problems.items() if problem is not None]
    if len(problems) >= roster.replicas:
        raise ChangeRefused(f"{text} ({', '.join(causes)}): try again when that is over, or add a node")
    fewer = f", or lower the replicas with `warren replicas {len(problems)}`" if problems else ""
    raise ChangeRefused(f"{text}: add a node first{fewer}")


def undrain(roster: Roster, name: str) -> Roster:
    """Cancel the drain of a node. If it was removed already, let it join again."""
    _check_node_name(roster, name)
    for member in roster.processes_of(name):
        if member.departure is LeaveReason.DRAINED:
            roster = set_state(roster, member.id, State.ACTIVE)
    tombstones = [
        replace(each, may_rejoin=True)
        if node_name_of(each.name) == name and roster.named(each.name) is None
        else each
        for each in roster.tombstones
    ]
    return replace(roster, tombstones=tuple(tombstones))


def set_replicas(roster: Roster, replicas: int) -> Roster:
    """Set how many voters each shard should have. While the cluster has fewer nodes, all of them vote."""
    if not 1 <= replicas <= REPLICAS_MAX:
        raise ChangeRefused(f"replicas must be 1 to {REPLICAS_MAX}, not {replicas}")
    return replace(roster, replicas=replicas)


def set_state(roster: Roster, node: int, state: State, departure: LeaveReason | None = None) -> Roster:
    member = replace(roster.members[node], state=state, since=roster.revision + 1, departure=departure)
    return roster.with_member(member)


def remove(roster: Roster, node: int, departure: LeaveReason) -> Roster:
    """Replace a member by its tombstone. No placement may name it."""
    tombstone = Tombstone(
        node, roster.members[node].name, departure, may_rejoin=departure is LeaveReason.DEAD
    )
    members = {each: member for each, member in roster.members.items() if each != node}
    return replace(roster, members=members, tombstones=(*roster.tombstones, tombstone)[-TOMBSTONES_MAX:])
