"""Helpers for the tests of limits and exports."""

from typing import Any

from node.broker.argument_tables import encode_table
from tests.management.api.client import ApiDriver


def nested(depth: int, inner: Any = 1) -> Any:
    """Objects inside each other."""
    for _ in range(depth):
        inner = {"k": inner}
    return inner


def stored(api: ApiDriver) -> dict[str, Any]:
    """What a node has stored, with every table as its bytes. This does not use the export, which is under test."""
    metadata = api.core.metadata
    vhosts = sorted(metadata.vhosts.names())
    return {
        "vhosts": {vhost: metadata.vhosts.metadata(vhost) for vhost in vhosts},
        "users": {user.name: (user.password_hash, sorted(user.tags)) for user in metadata.accounts.users()},
        "permissions": sorted(metadata.accounts.permissions()),
        "topic permissions": sorted(metadata.accounts.topic_permissions()),
        "queues": {
            (each.vhost, each.name): (each.durable, each.auto_delete, each.table, each.effective_arguments)
            for each in metadata.topology.queues()
            if not each.exclusive
        },
        "exchanges": {
            (vhost, each.name): (each.type, each.durable, each.internal, encode_table(each.arguments))
            for vhost in vhosts
            for each in metadata.topology.exchanges(vhost)
        },
        "bindings": sorted(
            (vhost, each.source, each.destination, each.routing_key, encode_table(each.arguments))
            for vhost in vhosts
            for each in metadata.topology.explicit_bindings(vhost)
        ),
        "policies": {
            (vhost, is_operator, each.name): (each.pattern, each.apply_to, each.priority, each.table)
            for vhost in vhosts
            for is_operator in (False, True)
            for each in metadata.policies.in_vhost(vhost, is_operator=is_operator)
        },
        "parameters": {
            (vhost, each.component, each.name): each.text
            for vhost in ("", *vhosts)
            for each in metadata.parameters.in_vhost(vhost)
            if each.name != "warren_definitions_loaded"
        },
    }


def assert_export_imports(api: ApiDriver) -> None:
    """An empty node that imports the export stores the same, and the node itself would change nothing."""
    export, other = api("GET", "definitions").body, ApiDriver()
    # No import renames a cluster, so the other one gets the name first.
    if (name := api("GET", "global-parameters/cluster_name")).status == 200:
        assert other("PUT", "global-parameters/cluster_name", name.body).status == 201
    answer = other("POST", "definitions", export)
    assert answer.status == 204 or (answer.status, answer.json["left_out"]) == (200, []), answer.json
    assert stored(other) == stored(api)
    plan = api("POST", "definitions?dry_run=true", export).json
    assert (plan["changes"], plan["left_out"]) == ([], [])
