"""`warren policies`: settings for all queues and exchanges whose names fit a pattern."""

import argparse

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_group, add_name_value_pairs
from node.cli.changes import add_dry_run, apply_or_preview
from node.cli.listing import list_entities

_COLUMNS = {
    "POLICY": "name",
    "VHOST": "vhost",
    "PATTERN": "pattern",
    "APPLIES TO": "apply-to",
    "PRIORITY": "priority",
    "DEFINITION": "definition",
}
APPLY_TO = ("all", "queues", "exchanges", "classic_queues", "quorum_queues", "streams")


def add_policies(commands: Commands) -> None:
    group = add_group(commands, "policies", _list, "list policies, or change them", has_vhost=True)
    set_ = add_command(
        group, "set", _set, "create or update a policy",
        'short-lived "^temporary" message-ttl=60000 --apply-to queues', has_vhost=True,
    )  # fmt: skip
    set_.add_argument("policy", help="name of the policy")
    set_.add_argument("pattern", help="regular expression for the names of queues or exchanges")
    add_name_value_pairs(set_, "definition", "what the policy sets, such as max-length=1000")
    set_.add_argument("--apply-to", choices=APPLY_TO, default="all", help="what it is for (all)")
    set_.add_argument(
        "--priority", type=int, default=0, help="of several that match, the highest applies (0)"
    )
    delete = add_command(group, "delete", _delete, "delete a policy", "short-lived", has_vhost=True)
    delete.add_argument("policy", help="name of the policy")
    for parser in (set_, delete):
        add_dry_run(parser)
    for parser in (*group.choices.values(), commands.choices["policies"]):
        parser.add_argument(
            "--operator", action="store_true", default=argparse.SUPPRESS, help="operator policies instead"
        )


def _api_collection(options: argparse.Namespace) -> str:
    return "operator-policies" if getattr(options, "operator", False) else "policies"


def _api_path(options: argparse.Namespace) -> tuple[str, ...]:
    return _api_collection(options), options.vhost or "/", options.policy


def _list(api: ApiClient, options: argparse.Namespace) -> None:
    list_entities(api, options, _api_collection(options), _COLUMNS)


def _set(api: ApiClient, options: argparse.Namespace) -> None:
    body = {
        "pattern": options.pattern,
        "definition": dict(options.definition),
        "apply-to": options.apply_to,
        "priority": options.priority,
    }
    apply_or_preview(api, options, "PUT", *_api_path(options), body=body, done=f"policy {options.policy} set")


def _delete(api: ApiClient, options: argparse.Namespace) -> None:
    apply_or_preview(api, options, "DELETE", *_api_path(options), done=f"policy {options.policy} deleted")
