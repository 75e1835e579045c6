"""`warren links`: list, show, pause, resume, restart and delete shovels, upstreams and MQTT bridges."""

import argparse

from node.cli.api_client import ApiClient, fill_path
from node.cli.arguments import CommandHandler, Commands, add_command, add_group, add_json, add_name_completer
from node.cli.commands.new_links import COMPONENT_BY_KIND, add_create_commands, fetch_link_names
from node.cli.http_client import RequestError
from node.cli.listing import list_entities
from node.cli.output import Item, format_count, print_line, print_note, show_item, show_json, show_list
from node.management.alarms.links import is_stalled

_COLUMNS = {
    "LINK": "name",
    "VHOST": "vhost",
    "TYPE": "type",
    "NODE": "node",
    "STATE": "state",
    "OUT/S": "rate",
    "LAG": "lag",
    "FORWARDED": "forwarded",
    "LAST ERROR": "error",
}
_UNCHECKED_NOTE = (
    "these links have all permissions from an OAuth 2, LDAP or HTTP account, also after it is closed; "
    "set them again as a stored user"
)
_LINK_PATH = "links/{vhost}/{component}/{name}"


def add_links(commands: Commands) -> None:
    text = "list shovels, federation links and MQTT bridges, or change them"
    group = add_group(commands, "links", _list, text, has_vhost=True)
    add_create_commands(group)
    for word, run, text in (
        ("show", _show, "show all fields of a link, or of each link of an upstream"),
        (
            "pause",
            _make_link_command("PUT", f"{_LINK_PATH}/pause", "paused"),
            "pause a link; its messages wait at the source",
        ),
        ("resume", _make_link_command("DELETE", f"{_LINK_PATH}/pause", "resumed"), "resume a paused link"),
        (
            "restart",
            _make_link_command("POST", f"{_LINK_PATH}/restart", "restarted"),
            "let a link connect again at both ends",
        ),
        ("delete", _delete, "delete a link; a source queue keeps its messages"),
    ):
        parser = add_command(group, word, run, text, "orders", has_vhost=True)
        add_name_completer(
            parser.add_argument("name", help="name of the shovel, upstream or bridge"), "links", "parameter"
        )
        parser.add_argument(
            "--kind", choices=list(COMPONENT_BY_KIND), help="which one, if several have this name"
        )
    add_json(group.choices["show"])
    delete = group.choices["delete"]
    delete.add_argument(
        "--force", action="store_true", help="also if messages wait in its buffer, which are lost"
    )
    delete.add_argument(
        "--former-sources",
        action="store_true",
        help="keep the link, and delete only what it had before a change",
    )


def _list(api: ApiClient, options: argparse.Namespace) -> None:
    if options.json or options.columns:
        list_entities(api, options, "links", _COLUMNS)
    else:
        links = api.get("links", options.vhost) if options.vhost else api.get("links")
        show_list(list(map(_table_row, links)), _COLUMNS, of="links")
        if names := sorted({link["parameter"] for link in links if link.get("unchecked_creator")}):
            print_note(f"{_UNCHECKED_NOTE}: {', '.join(names)}")


def _table_row(link: Item) -> Item:
    is_federated = link["component"] == COMPONENT_BY_KIND["upstream"]
    return {
        **link,
        "name": f"{link['name']} from {link['parameter']}" if is_federated else link["name"],
        "state": f"{link['state']}, stalled" if is_stalled(link) else link["state"],
        "lag": link["lag"] or link["backlog"],  # without its source, a link cannot know that nothing waits
        "error": link["reason"] or (link["last_error"] and f"(earlier) {link['last_error']}"),
    }


def _show(api: ApiClient, options: argparse.Namespace) -> None:
    vhost, component = options.vhost or "/", COMPONENT_BY_KIND.get(options.kind)
    links = [
        link
        for link in api.get("links", vhost)
        if options.name in (link["name"], link["parameter"]) and component in (None, link["component"])
    ]
    if not links:
        raise RequestError(
            f"there is no link {options.name!r} in the virtual host {vhost!r}: see warren links"
        )
    if options.json:
        show_json(links)
        return
    for link in links:
        if link is not links[0]:
            print_line("")
        show_item(link)


def _make_link_command(method: str, path: str, done: str) -> CommandHandler:
    def run(api: ApiClient, options: argparse.Namespace) -> None:
        vhost, kind = _find_vhost_and_kind(api, options)
        api.change(
            method,
            *fill_path(path, {"vhost": vhost, "component": COMPONENT_BY_KIND[kind], "name": options.name}),
        )
        print_line(f"{kind} {options.name} {done}")

    return run


def _delete(api: ApiClient, options: argparse.Namespace) -> None:
    vhost, kind = _find_vhost_and_kind(api, options)
    component, name = COMPONENT_BY_KIND[kind], options.name
    links = [
        each
        for each in api.get("links", vhost)
        if (each["component"], each["parameter"]) == (component, name)
    ]
    subject, path = f"{kind} {name}", ["parameters", component, vhost, name]
    if options.former_sources:
        links = [each for each in links if each.get("is_drain")]
        if not links:
            raise RequestError(f"the {subject} has no former source: see warren links")
        subject, path = f"former sources of {subject}", ["links", vhost, component, name, "former-sources"]
    backlog = _describe_backlog(links)
    if backlog and not options.force:
        raise RequestError(f"the {subject} would be deleted with {backlog}: let them arrive, or add --force")
    api.change("DELETE", *path)
    print_line(f"{subject} deleted, with {backlog}" if backlog else f"{subject} deleted")


def _describe_backlog(links: list[Item]) -> str:
    """What waits in the buffers of these links, or "". Only a link that runs knows that of another broker."""
    count, uncounted = 0, list[str]()
    for link in links:
        counts = [(each["uri"], each.get("messages")) for each in link.get("buffers", ())]
        known = sum(each for _, each in counts if each is not None)
        elsewhere = [uri for uri, each in counts if each is None]
        count += max(known, link["lag"]) if elsewhere else known
        if link["state"] != "running":
            uncounted += elsewhere
    parts = [format_count(count, "waiting message")] if count else []
    if uncounted:
        parts.append(f"an unknown number of messages at {', '.join(dict.fromkeys(uncounted))}")
    return " and ".join(parts)


def _find_vhost_and_kind(api: ApiClient, options: argparse.Namespace) -> tuple[str, str]:
    """The vhost and the kind. It asks for parameters, because an upstream that no policy uses has no link."""
    vhost, name = options.vhost or "/", options.name
    links = api.get("links", vhost, columns="name,parameter,is_drain")
    kinds = [
        kind
        for kind in COMPONENT_BY_KIND
        if options.kind in (None, kind) and name in fetch_link_names(api, kind, vhost)
    ]
    if len(kinds) == 1:
        return vhost, kinds[0]
    if kinds:
        raise RequestError(f"several links have the name {name!r}: add --kind {' or --kind '.join(kinds)}")
    if owners := [link["parameter"] for link in links if link["name"] == name and link.get("is_drain")]:
        raise RequestError(
            f"{name!r} is a part of {owners[0]!r}: name that, and to delete only this part add --former-sources"
        )
    if upstreams := sorted(
        {link["parameter"] for link in links if link["name"] == name != link["parameter"]}
    ):
        raise RequestError(
            f"{name!r} is federated: change its policy, or name its upstream, {upstreams[0]!r}"
        )
    missing = options.kind or "shovel, upstream or bridge"
    raise RequestError(f"there is no {missing} {name!r} in the virtual host {vhost!r}: see warren links")
