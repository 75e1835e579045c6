"""What the tools share: the node of this container, requests to it, and how a command fails."""

import json
import os
import sys
from pathlib import Path
from typing import Any, NamedTuple

from node.cli.api_client import URL_VARIABLE, ApiClient, encode_path, target_with_secret
from node.cli.http_client import Request, Target, send_request
from node.cli.output import print_warnings, printable
from node.cli.split_definitions import describe_incomplete, split_definitions
from node.management.definitions.files import read_given_definitions
from node.storage import fsync
from node.system.file_modes import make_output_private
from node.system.local_secret import USER, local_node

EXIT_USAGE, EXIT_BAD_DATA, EXIT_NO_USER, EXIT_UNAVAILABLE, EXIT_FAILED = 64, 65, 67, 69, 70
"""The exit codes of rabbitmqctl."""
TIMEOUT_S = 3600.0
"""A large import takes minutes. The node itself ends a request for which it finds no majority."""


class Failure(Exception):
    def __init__(self, text: str, code: int = EXIT_FAILED) -> None:
        super().__init__(text)
        self.code = code


class Refused(Failure):
    """The API has answered with an error."""

    def __init__(self, status: int, reason: str, path: str) -> None:
        super().__init__(reason, EXIT_UNAVAILABLE if status >= 500 else EXIT_FAILED)
        self.status, self.path = status, path


def local_target() -> Target:
    """The local node with its secret. For whoever may not read that, what `warren` would use."""
    if (own := target_with_secret(USER)) is not None:
        return own
    node, target = local_node(), ApiClient(None).target
    return target if node is None or os.environ.get(URL_VARIABLE) else target._replace(where=node.where)


class Api(NamedTuple):
    target: Target

    def call(self, method: str, *path: str, body: object = None, **query: str) -> Any:
        """Returns the parsed answer. Raises Refused, or Unavailable."""
        where = encode_path(path, query, safe=",")
        response = send_request(self.target, Request.with_json(method, where, body), timeout_s=TIMEOUT_S)
        try:
            answer = json.loads(response.body or b"null")
        except ValueError:
            raise Refused(503, f"{self.target.where} gave no JSON ({response.status})", where) from None
        if response.status >= 300:
            reason = answer.get("reason") if isinstance(answer, dict) else None
            raise Refused(response.status, str(reason or response.status), where)
        print_warnings(response.warnings)
        return answer

    def find(self, *path: str, **query: str) -> Any:
        """None if there is no such thing."""
        try:
            return self.call("GET", *path, **query)
        except Refused as error:
            if error.status != 404:
                raise
            return None

    def require(self, *path: str, absent: str, code: int) -> Any:
        """Fails with the text `absent` and this exit code if there is no such thing."""
        if (found := self.find(*path)) is None:
            raise Failure(absent, code)
        return found

    def accepts(self, user: str, password: str) -> bool:
        """Whether a login is right, also one of a user without tags."""
        try:
            Api(self.target._replace(user=user, password=password)).call("GET", "whoami")
        except Refused as error:
            if error.status != 401:
                raise
            return str(error) == "Not management user"
        return True

    def import_file(self, file: str, *vhost: str, **query: str) -> None:
        """Import definitions, and name what has no effect. It fails at the end if an object was refused."""
        left_out: list[dict[str, Any]] = []
        for part in split_definitions(read_given_definitions(file)):
            remarks = self.call("POST", "definitions", *vhost, body=part, **query) or {}
            left_out += remarks.get("left_out", ())
            for key in ("left_out", "no_effect"):
                for each in remarks.get(key, ()):
                    warn(f"{key.replace('_', ' ')}: {each['kind']} {each.get('name', '')}: {each['reason']}")
        if text := describe_incomplete(left_out):
            raise Failure(text)

    def export_file(self, file: str, *vhost: str) -> None:
        text = json.dumps(self.call("GET", "definitions", *vhost))
        if file == "-":
            make_output_private()
            print(text)
        else:
            fsync.overwrite(Path(file), text.encode())


def warn(text: str) -> None:
    print("\n".join(map(printable, text.splitlines())), file=sys.stderr)


def parse_json(text: str) -> Any:
    try:
        return json.loads(text)
    except (ValueError, RecursionError) as error:
        raise Failure(f"Could not parse JSON: {error}") from None


def split_options(
    arguments: list[str], *, short: dict[str, str], switches: set[str]
) -> tuple[list[str], dict[str, str]]:
    """Words and options, which may stand anywhere. All options but `switches` have a value; `--` ends them."""
    words, rest = [], iter(arguments)
    options: dict[str, str] = {}
    for argument in rest:
        if argument == "--":
            words += list(rest)
        elif argument.startswith("--") or argument[:2] in short:
            if not argument.startswith("--"):
                argument = f"--{short[argument[:2]]}{'=' if argument[2:] else ''}{argument[2:]}"
            name, has_value, value = argument[2:].partition("=")
            name = name.replace("-", "_")
            given = value if has_value else "true" if name in switches else next(rest, None)
            if given is None:
                raise Failure(f"{argument} needs a value", EXIT_USAGE)
            if options.setdefault(name, given) != given:
                raise Failure(f"--{name.replace('_', '-')} is given twice, with different values", EXIT_USAGE)
        else:
            words.append(argument)
    return words, options
