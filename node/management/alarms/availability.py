"""Checks of what keeps nodes from serving: a slow disk or process, a broken network, and a lack of leaders or data."""

from collections.abc import Iterator

from cluster.membership.availability import Readiness
from cluster.membership.outage import groups_lack_text
from cluster.membership.stall_detector import LATE_MS
from cluster.replication.envelope import Health
from cluster.roster import node_name_of
from cluster.timeouts import FAILOVER_MS_MAX
from node.command_line import warren_command
from node.management.alarms.context import AlarmContext
from node.management.finding import Finding

LEADERLESS_MS_MAX = FAILOVER_MS_MAX + 1_000
"""A group without a leader for this long is an alarm, not an election."""

_STALLS = {
    Health.SLOW_DISK: (
        "the disk of {name} is slow or stalled: writes wait for up to {delay}",
        "repair the disk or lift its limit of IO, and thaw its file system if that is frozen",
    ),
    Health.STARVED: (
        "{name} is starved of processor time: it falls behind by up to {delay}",
        (
            "if it gets less than a core for each process, raise its limit of CPU, or take load off its machine and "
            "keep that from swapping; otherwise give it less work"
        ),
    ),
}
_WHOLE_CORE_REMEDY = (
    "it already has a whole core, and cannot use more: give it less work; "
    "if this lasts for a minute, the alarm loop_full says how"
)


def check_stalls(cause: Health, context: AlarmContext, *, is_own: bool = False) -> Iterator[Finding]:
    for node, report in context.health.reports().items():
        if cause not in report.health or is_own != (node == context.view.node_id):
            continue
        name, (fact, remedy) = context.view.names[node], _STALLS[cause]
        # An alarm outlasts the figure by a moment, and then names the least that can have raised it.
        delay_ms = max(report.write_ms if cause is Health.SLOW_DISK else report.pause_ms, LATE_MS)
        fact = fact.format(name=f"this node ({name})" if is_own else name, delay=f"{delay_ms / 1000:.1f} s")
        if cause is Health.STARVED and is_own and context.health.fills_whole_core:
            remedy = _WHOLE_CORE_REMEDY
        effect = "no majority of the nodes would do better, so it stays in service"
        if Health.DEGRADED in report.health:
            effect = "it gives up its leaderships"
            effect += " and disconnects its clients" if Health.STALLED in report.health else ""
            if context.health.outage().can_drain([node_name_of(name)]):
                remedy += f"; or take it out with `{warren_command('drain', node_name_of(name))}`"
        yield Finding(f"{fact}; {effect};", remedy, context.onsets.note("stall", node, cause))


def check_readiness(readiness: Readiness, context: AlarmContext) -> Iterator[Finding]:
    health, (present, since_ms) = context.health, context.health.readiness()
    if present is readiness and health.is_established and not health.is_isolated_by_stall:
        problem = f"this node {health.unready_reason()}; it disconnects its clients;"
        down = health.down() if readiness is Readiness.NO_MAJORITY else ()
        yield Finding(problem, _readiness_remedy(context), since_ms, down)


def _readiness_remedy(context: AlarmContext) -> str:
    """What lets this node serve again. Peers that others still reach need no start."""
    outage = context.health.outage()
    if running := [node for node in context.health.unreachable() if node not in outage.down]:
        return f"repair its links to {context.health.join_names(running)}"
    if not context.health.has_majority() and (remedy := outage.remedy()):
        return remedy
    if Health.LOW_ON_DISK in context.health.own_shortage():
        return "make room on its disk"
    if context.view.cluster.awaits_room():
        return "follow the alarm healing"
    return "wait until it has caught up"


def check_partition(context: AlarmContext) -> Iterator[Finding]:
    if broken := context.health.broken_links():
        links = ", ".join([context.list_nodes(pair, " and ") for pair in broken])
        problem = f"nodes are alive but do not reach each other: {links};"
        yield Finding(problem, "check the network and DNS", min(broken.values()))


def check_leaders(context: AlarmContext) -> Iterator[Finding]:
    """One finding for all groups that lack the same voters."""
    health = context.health
    if not health.is_established or health.is_isolated_by_stall:
        return
    silent = health.silent_peers()
    by_absent: dict[str, list[int]] = {}
    for gid, group in context.view.cluster.groups.items():
        has_leader = context.view.cluster.leader_of(gid)
        if not has_leader and context.now_ms - context.onsets.note("no leader", gid) > LEADERLESS_MS_MAX:
            down = [each for each in group.configuration.voters if each in silent]
            by_absent.setdefault(context.list_nodes(down) or "none", []).append(gid)
    for absent, gids in by_absent.items():
        outage = health.outage()
        is_stopped = any(gid in outage.stopped for gid in gids)
        remedy = outage.remedy() if is_stopped else "a majority runs: check its network and its disks"
        problem = f"{groups_lack_text(gids, 'leader')}; voters that cannot be reached: {absent};"
        since_ms = min([context.onsets.note("no leader", gid) for gid in gids])
        is_outage = any(node in outage.down for gid in gids for node in outage.stopped.get(gid, ()))
        yield Finding(problem, remedy, since_ms, health.down() if is_outage else ())


def check_recovery(context: AlarmContext) -> Iterator[Finding]:
    cluster = context.view.cluster
    if context.health.is_established and cluster.is_recovering():
        recovering = cluster.incomplete_replica_count()
        problem = f"{recovering} of {len(cluster.replicas)} groups are recovering lost data from the peers"
        outage = context.health.outage()
        # After a start, it takes a moment to reach the peers that run.
        if outage.stopped and context.now_ms - context.onsets.note("healing") > LEADERLESS_MS_MAX:
            yield Finding(f"{problem};", outage.explain(list(outage.stopped)))
        elif cluster.awaits_room():
            yield Finding(
                f"{problem}, but the disk has no room for them beside the store in quarantine:",
                "add space, or move store.damaged to another disk; or keep the other nodes running: "
                "once they have passed a scrub, this node deletes that store, unless its log says that it is kept",
            )
        else:
            yield Finding(f"{problem}:", "wait, and keep the other nodes running")
