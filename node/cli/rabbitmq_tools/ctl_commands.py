"""The commands of `rabbitmqctl` that change something: their arguments, their first line, and their requests."""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from node.cli.api_client import fill_path
from node.cli.rabbitmq_tools.api import (
    EXIT_BAD_DATA,
    EXIT_NO_USER,
    EXIT_UNAVAILABLE,
    EXIT_USAGE,
    Api,
    Failure,
    Refused,
    parse_json,
)

Values = Mapping[str, str]
Action = Callable[[Api, Values], str | None]


class Command(NamedTuple):
    """`options` are its own, with their defaults. `run` may return a last line."""

    usage: str
    banner: str
    run: Action
    options: Values = MappingProxyType({})


def _request(method: str, path: str, *keys: str, absent: str = "") -> Action:
    """One request with these values as its body. Deleting what is not there fails only with the text `absent`."""

    def run(api: Api, values: Values) -> None:
        if "{user}" in path:
            api.require(
                "users", values["user"], absent=f"User {values['user']} does not exist", code=EXIT_NO_USER
            )
        if "{vhost}" in path:
            api.require(
                "vhosts",
                values["vhost"],
                absent=f"Virtual host {values['vhost']} does not exist",
                code=EXIT_UNAVAILABLE,
            )
        body = {key.replace("_", "-"): _parse_value(key, values[key]) for key in keys}
        try:
            api.call(method, *fill_path(path, values), body=body or None)
        except Refused as error:
            if error.status != 404 or method != "DELETE":
                raise
            if absent:
                raise Failure(absent, EXIT_UNAVAILABLE) from None

    return run


def _parse_value(key: str, text: str) -> Any:
    return parse_json(text) if key in ("definition", "priority", "value") else text


def _require_user(api: Api, values: Values) -> Any:
    return api.require(
        "users", values["user"], absent=f'User "{values["user"]}" does not exist', code=EXIT_NO_USER
    )


def _add_user(api: Api, values: Values) -> str:
    if api.find("users", values["user"]) is not None:
        raise Failure(f'User "{values["user"]}" already exists')
    key = "password_hash" if values["pre_hashed_password"] else "password"
    api.call("PUT", "users", values["user"], body={key: values["password"], "tags": []})
    return (
        "Done. Don't forget to grant the user permissions to some virtual hosts! "
        "See 'rabbitmqctl help set_permissions' to learn more."
    )


def _delete_user(api: Api, values: Values) -> None:
    """It succeeds at the second start of a container, too."""
    api.call("POST", "users", "bulk-delete", body={"users": [values["user"]]}, force="true")


def _change_password(api: Api, values: Values) -> None:
    body = {"password": values.get("password", ""), "tags": _require_user(api, values)["tags"]}
    api.call("PUT", "users", values["user"], body=body, force="true")


def _set_tags(api: Api, values: Values) -> None:
    tags = values["tags"].replace(",", " ").split()
    api.call("PUT", "users", values["user"], body=_require_user(api, values) | {"tags": tags}, force="true")


def _authenticate(api: Api, values: Values) -> str:
    if not api.accepts(values["user"], values["password"]):
        raise Failure(f'Error: failed to authenticate user "{values["user"]}"', EXIT_BAD_DATA)
    return "Success"


def _add_vhost(api: Api, values: Values) -> None:
    """All types make the same queue, so the default one is not sent."""
    body = {key: values[key] for key in ("description", "tags") if values[key]}
    api.call("PUT", "vhosts", values["name"], body=body)


def _delete_vhost(api: Api, values: Values) -> None:
    api.require(
        "vhosts", values["name"], absent=f"Virtual host '{values['name']}' does not exist", code=EXIT_BAD_DATA
    )
    api.call("DELETE", "vhosts", values["name"])


def _trace(*, is_on: bool) -> Action:
    def run(api: Api, values: Values) -> str:
        vhost = values["vhost"]
        api.require("vhosts", vhost, absent=f"Virtual host '{vhost}' does not exist", code=EXIT_BAD_DATA)
        api.call("PUT", "vhosts", vhost, body={"tracing": is_on})
        return f"Trace {'enabled' if is_on else 'disabled'} for vhost {vhost}"

    return run


def _set_permissions_globally(api: Api, values: Values) -> None:
    for vhost in api.call("GET", "vhosts"):
        COMMANDS["set_permissions"].run(api, {**values, "vhost": vhost["name"]})


def _clear_topic_permissions(api: Api, values: Values) -> None:
    path = "topic-permissions/{vhost}/{user}" + ("/{exchange}" if "exchange" in values else "")
    _request("DELETE", path)(api, values)


def _set_limits(scope: str) -> Action:
    """The limits of a vhost are replaced, and those of a user are added to."""

    def run(api: Api, values: Values) -> None:
        limits, path = parse_json(values.get("definition", "{}")), (f"{scope}-limits", values[scope])
        if not isinstance(limits, dict):
            raise Failure("The limits must be a JSON object")
        before = [name for row in api.call("GET", *path) for name in row["value"]]
        for name, value in limits.items():
            api.call("PUT", *path, name, body={"value": value})
        for name in before:
            if name not in limits and (scope == "vhost" or values.get("limit") in ("all", name)):
                api.call("DELETE", *path, name)

    return run


def _purge_queue(api: Api, values: Values) -> None:
    path = ("queues", values["vhost"], values["queue"])
    api.require(*path, absent="Object (queue, stream, exchange, etc) was not found", code=EXIT_BAD_DATA)
    api.call("DELETE", *path, "contents")


def _delete_queue(api: Api, values: Values) -> str:
    path = ("queues", values["vhost"], values["queue"])
    queue = api.require(*path, absent="No such queue was found", code=EXIT_USAGE)
    query = {key.replace("_", "-"): "true" for key in ("if_empty", "if_unused") if values[key]}
    api.call("DELETE", *path, **query)
    return f"Queue was successfully deleted with {queue.get('messages_ready', 0)} ready messages"


def _control_shovel(*action: str) -> Action:
    def run(api: Api, values: Values) -> None:
        vhost, name = values["vhost"], values["name"]
        api.require(
            "parameters",
            "shovel",
            vhost,
            name,
            absent=f"Shovel '{name}' was not found in virtual host '{vhost}'",
            code=EXIT_UNAVAILABLE,
        )
        api.call("DELETE", "shovels", "vhost", vhost, name, *action)

    return run


def _restart_federation_link(api: Api, values: Values) -> None:
    for link in api.call("GET", "federation-links"):
        if link["id"] == values["id"]:
            api.call("POST", "links", link["vhost"], "federation-upstream", link["upstream"], "restart")
            return
    raise Failure("Link with the given ID was not found", EXIT_UNAVAILABLE)


def _enable_feature_flag(api: Api, values: Values) -> None:
    if values["name"] != "all":
        api.call("PUT", "feature-flags", values["name"], "enable")


_PERMISSIONS = ("configure", "write", "read")
_USER_BANNER_TAIL = 'for user "{user}" in vhost "{vhost}" ...'
_POLICY_BANNER_TAIL = (
    '"{name}" for pattern "{pattern}" to "{definition}" with priority "{priority}" for vhost "{vhost}" ...'
)
_POLICY_KEYS = ("pattern", "definition", "priority", "apply_to")
_POLICY_OPTIONS = {"priority": "0", "apply_to": "all"}
_PARAMETER_PATH = "parameters/{component}/{vhost}/{name}"
_NO_PARAMETER_MESSAGE = "Parameter does not exist"

COMMANDS: dict[str, Command] = {
    "add_user": Command("user password", 'Adding user "{user}" ...', _add_user, {"pre_hashed_password": ""}),
    "delete_user": Command("user", 'Deleting user "{user}" ...', _delete_user),
    "change_password": Command("user password", 'Changing password for user "{user}" ...', _change_password),
    "clear_password": Command("user", 'Clearing password for user "{user}" ...', _change_password),
    "authenticate_user": Command("user password", 'Authenticating user "{user}" ...', _authenticate),
    "set_user_tags": Command("user tags...", 'Setting tags for user "{user}" to [{tags}] ...', _set_tags),
    "add_vhost": Command(
        "name", 'Adding vhost "{name}" ...', _add_vhost, {"description": "", "tags": "", "default_queue_type": ""}),
    "delete_vhost": Command("name", 'Deleting vhost "{name}" ...', _delete_vhost),
    "trace_on": Command("", 'Starting tracing for vhost "{vhost}" ...', _trace(is_on=True)),
    "trace_off": Command("", 'Stopping tracing for vhost "{vhost}" ...', _trace(is_on=False)),
    "set_permissions": Command(
        "user configure write read", f"Setting permissions {_USER_BANNER_TAIL}",
        _request("PUT", "permissions/{vhost}/{user}", *_PERMISSIONS)),
    "set_permissions_globally": Command(
        "user configure write read", 'Setting permissions for user "{user}" in all virtual hosts ...',
        _set_permissions_globally),
    "clear_permissions": Command(
        "user", f"Clearing permissions {_USER_BANNER_TAIL}", _request("DELETE", "permissions/{vhost}/{user}")),
    "set_topic_permissions": Command(
        "user exchange write read", f'Setting topic permissions on "{{exchange}}" {_USER_BANNER_TAIL}',
        _request("PUT", "topic-permissions/{vhost}/{user}", "exchange", "write", "read")),
    "clear_topic_permissions": Command(
        "user [exchange]", f"Clearing topic permissions {_USER_BANNER_TAIL}", _clear_topic_permissions),
    "set_policy": Command(
        "name pattern definition", f"Setting policy {_POLICY_BANNER_TAIL}",
        _request("PUT", "policies/{vhost}/{name}", *_POLICY_KEYS), _POLICY_OPTIONS),
    "clear_policy": Command(
        "name", 'Clearing policy "{name}" on vhost "{vhost}" ...',
        _request("DELETE", "policies/{vhost}/{name}", absent=_NO_PARAMETER_MESSAGE)),
    "set_operator_policy": Command(
        "name pattern definition", f"Setting operator policy override {_POLICY_BANNER_TAIL}",
        _request("PUT", "operator-policies/{vhost}/{name}", *_POLICY_KEYS), _POLICY_OPTIONS),
    "clear_operator_policy": Command(
        "name", 'Clearing operator policy "{name}" on vhost "{vhost}" ...',
        _request("DELETE", "operator-policies/{vhost}/{name}", absent=_NO_PARAMETER_MESSAGE)),
    "set_parameter": Command(
        "component name value",
        'Setting runtime parameter "{name}" for component "{component}" to "{value}" in vhost "{vhost}" ...',
        _request("PUT", _PARAMETER_PATH, "value")),
    "clear_parameter": Command(
        "component name", 'Clearing runtime parameter "{name}" for component "{component}" on vhost "{vhost}" ...',
        _request("DELETE", _PARAMETER_PATH, absent=_NO_PARAMETER_MESSAGE)),
    "restart_shovel": Command(
        "name", "Restarting dynamic Shovel {name} in virtual host {vhost}", _control_shovel("restart")),
    "delete_shovel": Command("name", "Deleting shovel {name} in vhost {vhost}", _control_shovel(), {"force": ""}),
    "restart_federation_link": Command("id", "Restarting federation link {id}", _restart_federation_link),
    "set_global_parameter": Command(
        "name value", 'Setting global runtime parameter "{name}" to "{value}" ...',
        _request("PUT", "global-parameters/{name}", "value")),
    "clear_global_parameter": Command(
        "name", 'Clearing global runtime parameter "{name}" ...',
        _request("DELETE", "global-parameters/{name}", absent=_NO_PARAMETER_MESSAGE)),
    "set_vhost_limits": Command(
        "definition", 'Setting vhost limits to "{definition}" for vhost "{vhost}" ...', _set_limits("vhost")),
    "clear_vhost_limits": Command("", 'Clearing vhost "{vhost}" limits ...', _set_limits("vhost")),
    "set_user_limits": Command(
        "user definition", 'Setting user limits to "{definition}" for user "{user}" ...', _set_limits("user")),
    "clear_user_limits": Command("user limit", 'Clearing "{limit}" limit for user "{user}" ...', _set_limits("user")),
    "set_cluster_name": Command("name", "Setting cluster name to {name} ...", _request("PUT", "cluster-name", "name")),
    "enable_feature_flag": Command("name", 'Enabling feature flag "{name}" ...', _enable_feature_flag),
    "purge_queue": Command("queue", "Purging queue '{queue}' in vhost '{vhost}' ...", _purge_queue),
    "delete_queue": Command(
        "queue", "Deleting queue '{queue}' on vhost '{vhost}' ...", _delete_queue, {"if_empty": "", "if_unused": ""}),
    "import_definitions": Command(
        "file", 'Importing definitions in JSON from a file at "{file}" ...',
        lambda api, values: api.import_file(values["file"], force="true")),
    "export_definitions": Command(
        "file", 'Exporting definitions in JSON to a file at "{file}" ...',
        lambda api, values: api.export_file(values["file"])),
}  # fmt: skip
