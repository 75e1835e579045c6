"""`warren status` at a terminal: what is wrong comes first, and then the nodes and the longest queues."""

import time
from typing import Final

from cluster.roster import node_name_of
from node.cli.mild_alarms import MILD_ALARMS
from node.cli.moves import describe_move
from node.cli.output import Item, format_count, shorten, table, terminal_columns, wrap
from node.cli.scrub_report import describe_scrub
from node.cli.standby_report import problems as standby_problems
from node.cli.standby_report import role_line
from node.cli.status_attention import describe_attention
from node.cli.status_tables import describe_state
from node.cli.times import format_span
from node.cli.upgrade_report import describe_upgrade, is_under_way

QUEUES_SHOWN_MAX: Final = 10
_COUNTS_COLUMNS: Final = 40
"""What the table of the queues needs beside their names."""


def summarize_status(status: Item) -> str:
    site = status["standby"] or {}
    is_standby = site.get("role") == "standby"  # it has no members, shards or queues
    warnings = [f"Warning {each['name']}: {each['text']}" for each in status["warnings"]]
    sections = [
        [wrap(each) for each in _verdict(status, is_standby=is_standby)],
        [wrap(each) for each in warnings],
        [wrap(each) for each in _facts(status, site)],
        [wrap(each) for each in describe_upgrade(status["upgrade"])] if is_under_way(status) else [],
        [] if is_standby else _nodes(status),
        [] if is_standby else _queues(status),
        [] if is_standby else ["For shards and memory, add --all."],
    ]
    return "\n\n".join("\n".join(lines) for lines in sections if lines)


def _verdict(status: Item, *, is_standby: bool) -> list[str]:
    """What is wrong with the nodes, and then with the traffic. An upgrade waits for the words about the nodes."""
    traffic = list(describe_attention(status))
    if problems := _problems(status, is_standby=is_standby):
        return problems + traffic
    health = _describe_health(status, is_standby=is_standby)
    if traffic:
        return [*traffic, f"Otherwise, {health}."]
    return [f"All is well: {health}."]


def _describe_health(status: Item, *, is_standby: bool) -> str:
    """A standby, or a node that still waits for its cluster, does not ask the others for their alarms."""
    count = len(status["members"])
    if count > 1 and "peer_alarms" in status:
        return f"all {count} nodes are up, and none reports an alarm"
    nodes = "" if is_standby or count == 1 else f"all {count} nodes are up, and "
    return f"{nodes}{status['node']} reports no alarm"


def _problems(status: Item, *, is_standby: bool) -> list[str]:
    """The gravest first. What becomes an alarm only after a while is named at once."""
    alarms = sorted(_merge_alarms(status), key=lambda alarm: alarm["name"] in MILD_ALARMS)
    # The alarms that dead nodes cause are one incident, and the first of them tells it.
    outage = [alarm for alarm in alarms if alarm["down"]]
    lines = [_describe_alarm(alarm) for alarm in alarms if alarm not in outage[1:]]
    if is_standby:
        return lines + [
            f"This standby needs attention: {each}." for each in standby_problems(status["standby"])
        ]
    down = [
        f"{each['name']} is down" + (f", and {member['note']}." if member["note"] else ".")
        for member in status["members"]
        for each in (member["processes"] if member["is_up"] else [member])
        if not each["is_up"]
    ]
    unready = [] if status["is_ready"] else [f"{status['node']} is not ready for clients."]
    shards, leaderless = status["shards"], []
    if not outage and (count := sum(shard["leader"] is None for shard in shards)):
        leaderless = [f"{count} of {len(shards)} shards have no leader, so their clients wait."]
    return [*down, *unready, *leaderless, *lines, *_silent_nodes(status)]


def _merge_alarms(status: Item) -> list[Item]:
    """Each alarm in the words of the first node that has it. `nodes` names all that do, if the others were asked."""
    if "peer_alarms" not in status:
        return list(status["alarms"])
    merged: list[Item] = []
    nodes_by_alarm: dict[str, dict[str, None]] = {}
    for process, alarms in [(status["node"], status["alarms"]), *sorted(status["peer_alarms"].items())]:
        known = set(nodes_by_alarm)
        for alarm in alarms:
            nodes = nodes_by_alarm.setdefault(alarm["name"], {})
            nodes[node_name_of(process)] = None
            if alarm["name"] not in known:
                merged.append({**alarm, "nodes": nodes})
    return merged


def _silent_nodes(status: Item) -> list[str]:
    if "peer_alarms" not in status:
        return []
    answered = {status["node"], *map(node_name_of, status["peer_alarms"])}
    return [
        f"{member['name']} has not answered, so its alarms are unknown."
        for member in status["members"]
        if member["is_up"] and member["name"] not in answered
    ]


def _describe_alarm(alarm: Item) -> str:
    """An outage concerns the nodes that are down, and not those that report it."""
    age = format_span(max(0, int(time.time() - alarm["since_ms"] / 1000)))
    title = f"{'Alarm' if alarm['name'] in MILD_ALARMS else 'ALARM'} {alarm['name']}"
    where = f" on {', '.join(alarm['nodes'])}" if "nodes" in alarm and not alarm["down"] else ""
    return f"{title}{where}, for {age}: {alarm['text']}"


def _facts(status: Item, site: Item) -> list[str]:
    node = f"{status['node']} (version {status['version']})"
    lines = [f"Cluster {status['cluster']}, seen by {node}."]
    if site and (site["role"] != "primary" or site["standbys"] or site["predecessor"]):
        lines.append(f"Role: {role_line(site)}.")
    if (scrub := status["scrub"]) and (scrub["state"] != "idle" or scrub["ended_ms"] is not None):
        lines.append(f"On {status['node']}, {describe_scrub(scrub)}.")
    if site.get("role") == "standby":
        return lines
    connections = format_count(status["connections"], "connection")
    lines.append(f"{status['node']} has run for {format_span(status['uptime_s'])}, and has {connections}.")
    if spare := status["failures_tolerated"]:
        lines.append(
            f"All queues go on if {format_count(spare, 'more node')} {'fails' if spare == 1 else 'fail'}."
        )
    elif status["is_ready"] and len(status["members"]) > 1:
        lines.append("The failure of one more node can stop queues.")
    return lines + [f"{describe_move(move)}." for move in status["moves"]]


def _nodes(status: Item) -> list[str]:
    rows = [[member["name"], describe_state(member), member["address"]] for member in status["members"]]
    return [table(["NODE", "STATE", "ADDRESS"], rows)]


def _queues(status: Item) -> list[str]:
    """Those out of reach come first."""
    queues, total = status["queues"], status["queue_count"]
    if not queues:
        return ["There are no queues."] if status["is_ready"] else []  # it may not know them yet
    shown = sorted(queues, key=lambda queue: (queue["ready"] is not None, -(queue["ready"] or 0)))[
        :QUEUES_SHOWN_MAX
    ]
    vhost_columns = min(max(len(queue["vhost"]) for queue in shown), 16)
    rows = [
        [
            shorten(queue["name"], max(terminal_columns() - _COUNTS_COLUMNS - max(vhost_columns, 5), 16)),
            shorten(queue["vhost"], 16),
            *["?" if queue[key] is None else f"{queue[key]:,}" for key in ("ready", "unacked", "consumers")],
        ]
        for queue in shown
    ]
    lines = [table(["QUEUE", "VHOST", "READY", "UNACKED", "CONSUMERS"], rows)]
    if shown[0]["ready"] is None:
        lines.append("?: no node with a copy of the queue answers.")
    if total > len(shown):
        among = f"the first {len(queues):,} of {total:,}" if total > len(queues) else f"{total:,}"
        lines.append(wrap(f"These are the longest of {among} queues: see `warren queues`."))
    return lines
