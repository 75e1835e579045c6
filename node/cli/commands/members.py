"""`warren nodes`, `drain`, `undrain` and `replicas`: the members of the cluster, and changes to them."""

import argparse
from collections.abc import Mapping, Sequence

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_json, add_name_completer, count
from node.cli.http_client import RequestError
from node.cli.moves import describe_move, moves_of, wait_for_moves
from node.cli.output import Item, format_cell, print_line, print_note, print_paragraph, show_json, table
from node.cli.times import format_span
from node.command_line import warren_command


def add_members(commands: Commands) -> None:
    nodes = add_command(commands, "nodes", _nodes, "list the members and their moves")
    add_json(nodes)
    nodes.add_argument(
        "--wait", action="store_true", help="first wait until no replica moves; queues may still do so"
    )
    drain = add_command(commands, "drain", _drain, "take nodes out of the cluster", "n4 n5")
    add_name_completer(drain.add_argument("names", nargs="+", metavar="NAME", help="the nodes"), "members")
    drain.add_argument(
        "--all-but",
        action="store_true",
        help="drain all other members instead, and let the named nodes stay or join again",
    )
    undrain = add_command(
        commands, "undrain", _undrain, "cancel a drain, or let a removed node join again", "n4"
    )
    add_name_completer(undrain.add_argument("names", nargs="+", metavar="NAME", help="the nodes"), "members")
    replicas = add_command(
        commands, "replicas", _replicas, "show or set how many nodes vote in each shard", "5"
    )
    replicas.add_argument("replicas", nargs="?", type=count, metavar="N", help="3 survive one failure, 5 two")
    for command in (drain, replicas):
        command.add_argument("--no-wait", action="store_true", help="return once the change has begun")


def _nodes(api: ApiClient, options: argparse.Namespace) -> None:
    cluster = api.get("cluster")
    if options.wait:
        cluster = wait_for_moves(api, lambda cluster: cluster["moves"], report=print_note)
    if not cluster["is_current"]:
        print_note(f"{cluster['node']} reaches no majority, so this may be out of date")
    if options.json:
        show_json(cluster["members"])
        return
    header = ["NAME", "ID", "STATE", "UP", "HOST", "ZONE", "ADDRESS", "VOTES", "LEADS"]
    rows = list(map(_row, cluster["members"]))
    if any(member["processes"] for member in cluster["members"]):
        header.append("PROCESSES")
        rows = [
            [*row, _describe_processes(member)] for row, member in zip(rows, cluster["members"], strict=True)
        ]
    print(table(header, rows), end="\n\n")
    print_paragraph(_describe_fault_tolerance(cluster))
    print_line(f"last backup: {_format_age(cluster['last_backup_age_s'])}")
    for member in cluster["members"]:
        if member["note"]:
            print_paragraph(f"{member['name']} {member['note']}")
    moves = [describe_move(move, has_bar=True) for move in moves_of(cluster)] or ["no moves"]
    for line in (*cluster["why_no_moves"], *moves):
        print_paragraph(line)


def _row(member: Item) -> list[str]:
    def share(field: str) -> str:
        actual, wanted = member[field], member[f"{field}_wanted"]
        return f"{actual}" if actual == wanted else f"{actual} -> {wanted}"

    return [
        *[format_cell(member[field]) for field in ("name", "id", "state")],
        "up" if member["is_up"] else "DOWN",
        *[format_cell(member[field]) for field in ("host", "zone", "address")],
        share("votes"),
        share("leads"),
    ]


def _describe_processes(member: Item) -> str:
    processes = member["processes"] or [member]
    up = sum([each["is_up"] for each in processes])
    return f"{up}" if up == len(processes) else f"{up} of {len(processes)}"


def _format_age(age_s: int | None) -> str:
    return "none" if age_s is None else f"{format_span(age_s, ('days', 'hours', 'minutes'))} ago"


def _describe_fault_tolerance(cluster: Item) -> str:
    replicas, nodes = cluster["replicas"], sum([each["state"] == "active" for each in cluster["members"]])
    text = f"replicas: {replicas}" + (f" wanted, {nodes} until more nodes join" if nodes < replicas else "")
    return f"{text}; nodes that may still fail while all queues go on: {cluster['failures_tolerated']}"


def _drain(api: ApiClient, options: argparse.Namespace) -> None:
    names = _split_node_names(options.names)
    if options.all_but:
        _check_kept_names(api, names)
        draining = api.replace("cluster", "members", body={"names": names})["draining"]
        names = [member["name"] for member in draining]
    else:
        draining = api.post("cluster", "drain", body={"names": names})["draining"]
    if draining and options.no_wait:
        print_line(f"draining {', '.join(names)}: `warren nodes` shows the progress")
        return
    if draining:
        _wait_for_drain(api, {member["id"]: member["name"] for member in draining})
    for line in [f"{name} is no member any more" for name in names] or ["there is no other member to drain"]:
        print_line(line)


def _split_node_names(words: Sequence[str]) -> list[str]:
    """Commas separate names too, as in `warren recover --lost`."""
    names = [name for word in words for name in word.split(",") if name]
    if not names:
        raise RequestError("name at least one node: `warren nodes` lists the members")
    return list(dict.fromkeys(names))


def _check_kept_names(api: ApiClient, names: Sequence[str]) -> None:
    """An unknown name may be that of a node that has yet to join. But a typing error must not drain a running one."""
    cluster = api.get("cluster")
    known = {each["name"] for each in (*cluster["members"], *cluster["removed"])}
    unknown = [name for name in names if name not in known]
    running = [each["name"] for each in cluster["members"] if each["is_up"] and each["state"] != "leaving"]
    others = [name for name in running if name not in names]
    if unknown and others:
        command = api.same_cluster.command(warren_command("drain", *others))
        raise RequestError(
            f"the cluster has no node {unknown[0]!r}, so nothing was changed: "
            f"correct the name, or use `{command}`"
        )


def _wait_for_drain(api: ApiClient, draining: Mapping[int, str]) -> None:
    """It goes by ids: a new node may join under the name of one that has left."""

    def left_over(cluster: Item) -> list[Item]:
        return [member for member in cluster["members"] if member["id"] in draining]

    drain = api.same_cluster.command(warren_command("drain", *draining.values()))
    undrain = api.same_cluster.command(warren_command("undrain", *draining.values()))
    cluster = wait_for_moves(
        api,
        lambda cluster: [member["move"] for member in left_over(cluster) if member["state"] == "leaving"],
        resume=f"the drain goes on: `{drain}` waits for it, `{undrain}` cancels it",
        draining=list(draining),
    )
    if staying := [member["name"] for member in left_over(cluster)]:
        raise RequestError(f"the drain of {', '.join(staying)} was cancelled")


def _undrain(api: ApiClient, options: argparse.Namespace) -> None:
    for name in _split_node_names(options.names):
        api.delete("cluster", "members", name, "drain")
        member = next((each for each in api.get("cluster", "members") if each["name"] == name), None)
        if member is None:
            print_line(f"{name} has left the cluster, and may join it again: start it")
        elif member["state"] == "leaving":
            raise RequestError(f"{name} is being replaced because it is down: start it, and it stays")
        else:
            print_line(f"{name} stays a member")


def _replicas(api: ApiClient, options: argparse.Namespace) -> None:
    cluster, wanted = api.get("cluster"), options.replicas
    if wanted is not None:
        api.put("cluster", "replicas", body={"replicas": wanted})
        _warn_about_replica_count(cluster["replicas"], wanted)
        if options.no_wait:
            print_line(f"replicas: {wanted} wanted; `warren nodes` shows the progress")
            return
        again = api.same_cluster.command(warren_command("replicas", str(wanted)))
        cluster = wait_for_moves(
            api,
            lambda cluster: [move for move in cluster["moves"] if move["kind"] == "rebalance"],
            resume=f"the change goes on: `{again}` waits for it again",
        )
    print_line(_describe_fault_tolerance(cluster))


def _warn_about_replica_count(before: int, replicas: int) -> None:
    survived = (replicas - 1) // 2
    if replicas < before:
        disks = "one disk" if replicas == 1 else f"{replicas // 2 + 1} disks"
        failures = {0: "no failure", 1: "one failure"}.get(survived, f"{survived} failures")
        print_note(
            f"from now on a shard survives {failures}, and a message is confirmed once it is on {disks}"
        )
    elif replicas > before and replicas % 2 == 0:
        print_note(f"{replicas} replicas survive no more failures than {replicas - 1}")
