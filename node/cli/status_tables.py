"""`warren status` in a pipe, or with --all. Scripts read these tables, so their form stays."""

from collections.abc import Iterable, Sequence
from typing import cast

from node.cli.mild_alarms import MILD_ALARMS
from node.cli.output import Item, printable, table, terminal_columns, wrap
from node.cli.scrub_report import describe_scrub
from node.cli.standby_report import role_line
from node.cli.status_attention import describe_attention
from node.cli.table_layout import display_width
from node.cli.upgrade_report import describe_upgrade, is_under_way

QUEUES_SHOWN_MAX = 50
MEMORY_HOLDERS_SHOWN_MAX = 5
HOLDER_BYTES_MIN = 1 << 20
AGE_SHOWN_S_MIN = 10
QUEUE_COUNT_FIELDS = ("ready", "unacked", "delayed", "dead_letters", "consumers")


def render_for_terminal(status: Item) -> str:
    """The same with the problems of the traffic, and with long sentences wrapped. A table fits by itself."""
    lines = [*render(status).splitlines(), *describe_attention(status)]
    columns = terminal_columns()
    return "\n".join(line if display_width(line) <= columns else wrap(line, indent=4) for line in lines)


def render(status: Item) -> str:
    """Format the answer of `/status` as tables."""
    state = "ready" if status["is_ready"] else "not ready"
    here = f"cluster {status['cluster']}, seen by {status['node']} ({state})"
    if (site := status["standby"]) and site["role"] == "standby":  # it has no members, shards or queues
        return "\n".join(
            [
                f"{here}, version {status['version']}",
                *_role_lines(status),
                *_scrub_lines(status),
                "",
                *_warning_lines(status),
                *_alarm_section({**status, "members": []}),
            ]
        )
    clients = f"{status['connections']} connections, {status['channels']} channels, up {status['uptime_s']} s"
    queues = _list_field(status, "queues")
    shown = queues[:QUEUES_SHOWN_MAX]
    parts = [
        f"{here}, version {status['version']}",
        clients,
        *_role_lines(status),
        f"nodes that may still fail while all queues go on: {status['failures_tolerated']}",
        *_scrub_lines(status),
        "",
        _table("MEMBER ID ADDRESS STATE RTT_MS", [_member_row(member) for member in _list_field(status, "members")]),
        "",
        _table("SHARD LEADER REPLICAS TERM COMMIT APPLIED LAG QUEUES LOG_BYTES",
               [_shard_row(shard) for shard in _list_field(status, "shards")]),
        "",
        _table("QUEUE VHOST SHARD READY UNACKED DELAYED DEAD_LETTERS CONSUMERS",
               [_queue(queue) for queue in shown])
        if shown else "no queues",
    ]  # fmt: skip
    if isinstance(count := status["queue_count"], int) and count > len(shown):
        parts.append(f"... and {count - len(shown)} more queues (--json shows the first {len(queues)})")
    if any(queue["ready"] is None for queue in shown):
        parts.append("?: no replica of the shard responds")
    parts += ["", *_memory_lines(status), *_upgrade_lines(status), *_warning_lines(status)]
    return "\n".join([*parts, *_alarm_section(status)])


def _upgrade_lines(status: Item) -> list[str]:
    if not is_under_way(status):
        return []
    return ["upgrade", *[f"  {line}" for line in describe_upgrade(status["upgrade"])], ""]


def _scrub_lines(status: Item) -> list[str]:
    return [describe_scrub(status["scrub"])] if status["scrub"] else []


def _memory_lines(status: Item) -> list[str]:
    lines = []
    for process in status["memory"]:
        holders = [
            each
            for each in process["holders"][:MEMORY_HOLDERS_SHOWN_MAX]
            if each["bytes"] >= HOLDER_BYTES_MIN
        ]
        rest_bytes = sum([each["bytes"] for each in process["holders"][len(holders) :]])
        rows = [(each["name"], each["bytes"], _largest_queue(each)) for each in holders]
        rows += [
            ("smaller holders", rest_bytes, ""),
            ("the program", process["program_bytes"], ""),
            ("freed, for reuse", process["freed_bytes"], ""),
            ("unexplained", process["unexplained_bytes"], ""),
        ]
        age = f", {process['age_s']} s ago" if process["age_s"] >= AGE_SHOWN_S_MIN else ""
        lines += [
            f"memory of {process['process']}: {_mib(process['used_bytes'])} MiB{age}",
            _table("HOLDER MIB LARGEST_QUEUE", [[name, _mib(size), queue] for name, size, queue in rows]),
            "",
        ]
    return lines


def _largest_queue(holder: Item) -> str:
    if holder["queue"] is None:
        return ""
    return f"{holder['queue']} in {holder['vhost']} ({_mib(holder['queue_bytes'])})"


def _mib(size_bytes: int) -> str:
    return f"{size_bytes / (1 << 20):.1f}"


def _warning_lines(status: Item) -> list[str]:
    if not status["warnings"]:
        return []
    return [
        "warnings",
        *[f"  {each['name']}: {each['text']}" for each in _list_field(status, "warnings")],
        "",
    ]


def _alarm_section(status: Item) -> list[str]:
    """A node that is down is an alarm only after the time of a restart, but never a reason to say that all is well."""
    down = [
        f"{member['name']} is down" + (f", and {member['note']}" if member["note"] else "")
        for member in _list_field(status, "members")
        if not member["is_up"]
    ]
    alarms = _list_field(status, "alarms")
    if not alarms:
        return down or ["no alarms"]
    mild = [each for each in alarms if each["name"] in MILD_ALARMS]
    critical = [each for each in alarms if each not in mild]
    return [*([] if critical else down), "alarms", *_alarm_lines(critical + mild)]


def _alarm_lines(alarms: Sequence[Item]) -> list[str]:
    """The alarms that dead nodes cause take one line: it has all their names, and the text of the first."""
    outage = [each for each in alarms if each["down"]]
    rows = [(str(each["name"]), each["text"]) for each in alarms if each not in outage]
    if outage:
        rows.insert(0, (", ".join({str(each["name"]): None for each in outage}), outage[0]["text"]))
    return [f"  {names}: {text}" for names, text in rows]


def _role_lines(status: Item) -> list[str]:
    """Nothing for a cluster that has never had to do with a standby."""
    site = status["standby"]
    if not site or (site["role"] == "primary" and not site["standbys"] and not site["predecessor"]):
        return []
    return [printable(f"role: {role_line(site)}")]


def _list_field(status: Item, key: str) -> list[Item]:
    return cast("list[Item]", status[key])


def _member_row(member: Item) -> list[str]:
    rtt = "-" if member["rtt_ms"] is None else f"{member['rtt_ms']}"
    return [
        f"{member['name']}",
        f"{member['id']}",
        f"{member['address']}",
        describe_state(member),
        rtt,
    ]


def describe_state(member: Item) -> str:
    state = member["state"]
    return ("up" if member["is_up"] else "DOWN") + ("" if state == "active" else f", {state}")


def _shard_row(shard: Item) -> list[str]:
    replicas = _list_field(shard, "replicas")
    voters = ",".join(str(replica["node"]) for replica in replicas if replica["role"] != "learner")
    lags = [f"{replica['node']}:{replica['lag']}" for replica in replicas if replica["lag"]]
    group = "meta" if shard["group"] == 0 else f"{shard['group']}"
    numbers = [f"{shard[key]}" for key in ("term", "commit", "applied")]
    return [
        group,
        f"{shard['leader'] or 'NONE'}",
        voters,
        *numbers,
        ",".join(lags) or "0",
        f"{shard['queues']}",
        f"{shard['log_bytes']}",
    ]


def _queue(queue: Item) -> list[str]:
    where = f"{queue['node']}" if queue["node"] else f"{queue['shard']}"
    return [
        f"{queue['name']}",
        f"{queue['vhost']}",
        where,
        *["?" if queue[key] is None else f"{queue[key]}" for key in QUEUE_COUNT_FIELDS],
    ]


def _table(header: str, rows: Iterable[Sequence[str]]) -> str:
    return table(header.split(), rows)
