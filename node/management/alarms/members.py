"""Checks of the members: some that are down, a move that is stuck, too few replicas, and a poor spread."""

from collections import Counter
from collections.abc import Iterator

from cluster.roster import LeaveReason, Member, State
from node.command_line import warren_command
from node.control.queue_moves.transfers import Activity
from node.management.alarms.context import AlarmContext
from node.management.finding import Finding
from node.management.processes import by_node
from node.management.queue_moves import progress_of

DOWN_MS_MAX = 15_000
"""A member that is silent for so long is not just restarting."""
MOVE_WAITING_MS_MAX = 120_000
"""For a move that waits for something."""
MOVE_STALLED_MS_MAX = 600_000
"""For a move that waits for nothing known, and makes no progress."""
DOMAINS_MIN = {"host": 2, "zone": 3}
"""With fewer, sharing is intended: all nodes on one machine, or two zones, of which one has the majority anyway."""

_MOVE_NOUNS = {"join": "join", "drain": "drain", "replace": "replacement", "rebalance": "rebalance"}


def check_nodes_down(context: AlarmContext) -> Iterator[Finding]:
    """Without a majority, the alarm `no_majority` has the advice."""
    health = context.health
    silent_ms = {
        name: min([health.silent_ms(each, context.now_ms) for each in processes])
        for name, processes in by_node((each.name, each.id) for each in _active_members(context)).items()
        if not any(map(health.is_starved, processes))
    }
    down = [name for name, ms in silent_ms.items() if ms > DOWN_MS_MAX]
    if down and health.has_majority():
        outage = health.outage()
        state = "is down, but still a member" if len(down) == 1 else "are down, but still members"
        mark, remedy = (
            (";", outage.explain(list(outage.stopped))) if outage.stopped else (":", outage.remedy())
        )
        since_ms = context.now_ms - min([silent_ms[name] for name in down])
        yield Finding(f"{', '.join(down)} {state}{mark}", remedy, since_ms, health.down())


def check_moves(context: AlarmContext) -> Iterator[Finding]:
    for move in context.moves:
        progress = (move.groups_done, bool(move.waits_for), None if move.waits_for else move.copied_bytes)
        since_ms = context.onsets.note("move", move.kind, move.node, progress)
        name = f"the {_MOVE_NOUNS[move.kind]}" + (f" of {move.node}" if move.node else "")
        if move.waits_for and context.now_ms - since_ms > MOVE_WAITING_MS_MAX:
            cancel = ""
            if move.kind == "drain":
                cancel = f", or cancel it with `{warren_command('undrain', str(move.node))}`"
            yield Finding(f"{name} waits because {move.waits_for};", f"remove that cause{cancel}", since_ms)
        elif move.groups_done is not None and context.now_ms - since_ms > MOVE_STALLED_MS_MAX:
            problem = f"{name} makes no progress: {move.groups_done} of {move.groups} groups are done;"
            yield Finding(problem, "look for the cause in the logs of the nodes that copy", since_ms)


def check_queue_moves(context: AlarmContext) -> Iterator[Finding]:
    """Find the oldest stuck move of those that this node leads."""
    stuck = []
    for transfer in context.view.transfers().values():
        if transfer.activity is Activity.AWAITS_GROUP:
            continue  # the copy of another queue may take hours, and has its own alarm
        plan, waits_for = transfer.plan, progress_of(context.view, transfer)["waits_for"]
        since_ms = context.onsets.note("queue move", plan.id, transfer.sender.copied_bytes)
        if context.now_ms - since_ms > (MOVE_WAITING_MS_MAX if waits_for else MOVE_STALLED_MS_MAX):
            state = f"waits because {waits_for}" if waits_for else "makes no progress"
            stuck.append((since_ms, f"the move of a queue from shard {plan.source} to {plan.target} {state}"))
    for since_ms, problem in sorted(stuck)[:1]:
        remedy = "`warren nodes` names the queue, and `warren queues move QUEUE --cancel` ends its move"
        yield Finding(f"{problem};", remedy, since_ms)


def check_replica_count(context: AlarmContext) -> Iterator[Finding]:
    """A cluster that was founded with fewer nodes than replicas is meant to be so. A move may be the remedy."""
    roster = context.view.cluster.roster
    nodes = len({each.profile.node_name for each in _active_members(context)})
    has_lost_nodes = any(each.departure is LeaveReason.LOST for each in roster.tombstones)
    is_unintended = has_lost_nodes or roster.replicas > roster.formation.replicas
    if nodes < roster.replicas and is_unintended and not context.moves:
        problem = f"the shards have {nodes} of the {roster.replicas} replicas that they should have:"
        yield Finding(problem, f"add nodes, or accept it with `{warren_command('replicas', str(nodes))}`")


def check_failure_domains(context: AlarmContext) -> Iterator[Finding]:
    """Find a host or zone whose failure would stop groups that could survive the failure of a node."""
    if context.moves:  # one may be the remedy
        return
    members, placements = _active_members(context), context.view.cluster.roster.placements
    for kind, count_min in DOMAINS_MIN.items():
        domains: dict[int, str] = {each.id: getattr(each.profile, kind) for each in members}
        if not all(domains.values()) or len(set(domains.values())) < count_min:
            continue
        critical = Counter(
            domain
            for voters, _ in placements
            for domain, count in Counter([domains[node] for node in voters]).items()
            if count > 1 and len(voters) > 2 and 2 * count >= len(voters)
        )
        for domain, groups in critical.most_common(1):
            names = ", ".join(
                {each.profile.node_name: None for each in members if domains[each.id] == domain}
            )
            risk = f"without which {groups} of {len(placements)} groups have no majority"
            yield Finding(f"{names} share the {kind} {domain!r}, {risk}:", f"add a node on another {kind}")
            return


def _active_members(context: AlarmContext) -> list[Member]:
    return [each for each in context.view.cluster.roster.members.values() if each.state is State.ACTIVE]
