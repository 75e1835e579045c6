"""`warren mqtt import`: the users of Mosquitto's password file, with the permissions of its ACL file."""

import argparse
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from node.broker.metadata.accounts.mosquitto_hashes import MOSQUITTO
from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command
from node.cli.commands.definitions import TIMEOUT_S
from node.cli.http_client import RequestError
from node.cli.mosquitto.acl_file import Acl, parse_acl
from node.cli.mosquitto.password_file import Passwords, parse_passwords
from node.cli.output import format_count, print_line, print_note, table
from node.config import input_files
from node.config.textfile import TextError, read_text
from node.limits import NAME_BYTES_MAX

_MQTT_QUEUE_PATTERN: Final = "^mqtt-(subscription|share)-"
_QUEUE_OR_EXCHANGE_PATTERN: Final = f"^amq[.]topic$|{_MQTT_QUEUE_PATTERN}"
MQTT_USER_PERMISSION: Final = {
    "configure": _MQTT_QUEUE_PATTERN,
    "write": _QUEUE_OR_EXCHANGE_PATTERN,
    "read": _QUEUE_OR_EXCHANGE_PATTERN,
}
"""All that MQTT needs. By it, a later import knows the users of an earlier one."""
USERS_PER_REQUEST: Final = 5_000

Entity = dict[str, Any]


def add_import(group: Commands) -> None:
    parser = add_command(
        group, "import", _import, "import the password file and the ACL file of Mosquitto",
        "--passwords mosquitto.passwd --acl mosquitto.acl", has_vhost=True,
    )  # fmt: skip
    parser.add_argument("--passwords", type=Path, metavar="FILE", help="its password_file")
    parser.add_argument(
        "--acl", type=Path, metavar="FILE", help="its acl_file (new users may use all topics)"
    )
    parser.add_argument(
        "--anonymous", metavar="USER", help="give this user the ACL of anonymous clients (nobody)"
    )
    parser.add_argument(
        "--dry-run", action="store_true", help="show each user's permissions, and change nothing"
    )


def _import(api: ApiClient, options: argparse.Namespace) -> None:
    vhost, anonymous = options.vhost or "/", options.anonymous
    (hashes, left_out), acl = _read(options)
    names = dict.fromkeys([*hashes, *(acl.users if acl else ())])
    if anonymous in names:
        raise RequestError(f"the files have a user {anonymous!r}: give --anonymous another name")
    if anonymous:
        names[anonymous] = None
    api.timeout_s = TIMEOUT_S
    existing = {user["name"]: user for user in api.get("users")}
    earlier = _imported_earlier(api, vhost, existing)
    if acl:  # its patterns are for all users, and whom it does not name may do nothing else
        names |= earlier
    refusals = {
        name: why
        for name in names
        if (why := _reason_to_skip_user(name, existing.get(name), earlier, hashes))
    }
    users = [name for name in names if name not in refusals]
    for text in (*left_out, *[f"user {name[:100]!r}: {why}" for name, why in refusals.items()]):
        print_note(f"left out: {text}")
    if not users:
        raise RequestError("there is no user to import")
    permissions = (
        {name: _topic_permissions(acl, None if name == anonymous else name) for name in users} if acl else {}
    )
    if options.dry_run:
        _show_dry_run(users, hashes, permissions)
    else:
        for at in range(0, len(users), USERS_PER_REQUEST):
            _apply(api, vhost, users[at : at + USERS_PER_REQUEST], hashes, permissions)
        print_line(f"imported into {vhost}: {len(users)} users, {len(hashes.keys() & users)} with a password")
    for name in [
        name for name in permissions if "/" in name and "{username}" in "".join(permissions[name].values())
    ]:
        print_note(f"user {name!r} has a slash in its name, so patterns with %u grant it nothing")
    for text in _advice(options, acl, [name for name in users if name not in hashes], existing):
        print_note(text)
    if (count := len(left_out) + len(refusals)) and not options.dry_run:
        raise RequestError(
            f"the import is incomplete: correct or remove {format_count(count, 'user')} that it could not take, "
            "and import the files again"
        )


def _read(options: argparse.Namespace) -> tuple[Passwords, Acl | None]:
    passwords, acl, kind = options.passwords, options.acl, input_files.MOSQUITTO
    if not (passwords or acl):
        raise RequestError("name Mosquitto's files, with --passwords, --acl or both")
    try:
        return (
            parse_passwords(read_text(passwords, kind), str(passwords)) if passwords else Passwords({}, []),
            parse_acl(read_text(acl, kind), str(acl)) if acl else None,
        )
    except TextError as error:
        raise RequestError(str(error)) from None


def _imported_earlier(api: ApiClient, vhost: str, existing: Mapping[str, Entity]) -> dict[str, None]:
    rows = api.get("vhosts", vhost, "permissions")
    names = [row["user"] for row in rows if row | MQTT_USER_PERMISSION == row and row["user"] in existing]
    return dict.fromkeys([name for name in names if not existing[name]["tags"]])


def _reason_to_skip_user(
    name: str, user: Entity | None, earlier: Mapping[str, None], hashes: Mapping[str, str]
) -> str:
    """A password of Mosquitto must not open an account with other permissions, nor may the import take these away."""
    if len(name.encode()) > NAME_BYTES_MAX:
        return f"a name may have {NAME_BYTES_MAX} bytes"
    if user is None:
        return ""
    is_same = user["password_hash"] == hashes.get(name)
    is_unused = not user.get("vhosts")
    is_only_here = name in earlier and (len(user["vhosts"]) == 1 or name not in hashes)
    if not user["tags"] and (is_same or is_unused or is_only_here):
        return ""
    return "Warren has a user of this name with other rights: delete that one, or rename this one"


def _topic_permissions(acl: Acl, user: str | None) -> dict[str, str]:
    return {action: acl.filter_list(user, action) for action in ("write", "read")}


def _show_dry_run(
    users: list[str], hashes: Mapping[str, str], permissions: Mapping[str, Mapping[str, str]]
) -> None:
    rows = [
        (
            name,
            "yes" if name in hashes else "no",
            *(permissions[name].values() if permissions else ("-", "-")),
        )
        for name in users
    ]
    print(table(("USER", "PASSWORD", "WRITE", "READ"), rows), flush=True)


def _apply(
    api: ApiClient,
    vhost: str,
    users: list[str],
    hashes: Mapping[str, str],
    permissions: Mapping[str, Mapping[str, str]],
) -> None:
    """The permission to enter the vhost comes last, so that nobody is ever in without the topic permission."""
    passwords = {
        name: {"password_hash": hashes[name], "hashing_algorithm": MOSQUITTO}
        for name in users
        if name in hashes
    }
    confined = {
        "users": [{"name": name, "tags": [], **passwords.get(name, {})} for name in users],
        "topic_permissions": [
            {"user": name, "vhost": vhost, "exchange": "amq.topic", **permissions[name]}
            for name in users
            if permissions
        ],
    }
    admitted = {"permissions": [{"user": name, "vhost": vhost, **MQTT_USER_PERMISSION} for name in users]}
    for part in (confined, admitted):
        answer = api.post("definitions", body=part) or {}
        for each in (*answer.get("left_out", ()), *answer.get("no_effect", ())):
            name = each.get("name") or each.get("user")
            raise RequestError(f"the import has stopped at the {each['kind']} {name}: {each['reason']}")


def _advice(
    options: argparse.Namespace, acl: Acl | None, unhashed: list[str], existing: Mapping[str, Entity]
) -> Iterator[str]:
    anonymous = options.anonymous
    for name in unhashed:
        has_password = name in existing and existing[name]["password_hash"]
        if name != anonymous and not has_password:
            yield f"user {name!r} has no password, and can log in only by a certificate"
        elif name != anonymous and options.passwords:
            yield f"user {name!r} is not in {options.passwords}, and keeps its password: delete it if it is gone"
    if anonymous in existing and existing[anonymous]["password_hash"]:
        yield f"clients without a name are {anonymous!r} if mqtt_anonymous_user and mqtt_anonymous_password say so"
    elif anonymous:
        yield (
            f"for clients without a name, give {anonymous!r} a password with warren users change, and set "
            "mqtt_anonymous_user and mqtt_anonymous_password"
        )
    elif acl and acl.topics.get(None):
        yield "the topics before the first user are for clients without a name: to import them, use --anonymous"
