"""Contexts: the clusters that a user has given names, each with its URL, its login and its TLS files.

Each is a JSON file of its own that only its owner can read, so two commands never overwrite each other's change.
"""

import json
import os
import re
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from node.cli.http_client import Target
from node.cli.output import print_note
from node.config.textfile import TextError, read_secret_file, read_text
from node.fatal_errors import ConfigError
lazy from node.auth.client_tls import load_client_tls
lazy from node.storage import fsync  # most commands only read

URL_VARIABLE = "WARREN_URL"
CONTEXT_VARIABLE = "WARREN_CONTEXT"
NAME_CHARACTERS_MAX = 64
_NAME = re.compile(rf"[A-Za-z0-9][A-Za-z0-9_.-]{{0,{NAME_CHARACTERS_MAX - 1}}}")
_NODE_LOGIN_VARIABLES = (
    "WARREN_DEFAULT_USER", "WARREN_DEFAULT_PASSWORD", "WARREN_DEFAULT_PASSWORD_FILE",
    "RABBITMQ_DEFAULT_USER", "RABBITMQ_DEFAULT_PASS", "RABBITMQ_DEFAULT_PASS_FILE",
)  # fmt: skip
"""A script that sets one of these means the node of this machine."""


class Context(NamedTuple):
    """All but `name` is in its file. An empty text means that it has no such thing. The paths are absolute."""

    name: str
    url: str
    user: str = ""
    password: str = ""
    password_file: str = ""
    ca_file: str = ""
    certificate_file: str = ""
    key_file: str = ""

    def __repr__(self) -> str:
        return f"Context({self.name!r}, {self.url!r})"

    def target(self, spell: Callable[[str], str] | None = None) -> Target:
        """Read the files that it names. `spell` gives a field its name in an error. Raises ConfigError."""
        spell = spell or (lambda field: f"context {self.name}: {field}")
        where = Target.parse(self.url, spell("url")).where
        try:
            password = read_secret_file(Path(self.password_file)) if self.password_file else self.password
        except TextError as error:
            raise ConfigError(f"{spell('password_file')}: {error}") from None
        return Target(where, self.user or None, password, self._load_tls(spell))

    def _load_tls(self, spell: Callable[[str], str]) -> ssl.SSLContext | None:
        if not (self.ca_file or self.certificate_file):
            return None
        files = (self.ca_file, self.certificate_file, self.key_file)
        ca, certificate, key = [Path(file) if file else None for file in files]
        return load_client_tls(spell, ca=ca, certificate=certificate, key=key)


def choose_cluster(*, url: str | None, context: str | None) -> str | Context | None:
    """The cluster that a command with these options means. None: that of WARREN_URL, or else this machine.

    An option goes before a variable, and a variable before the current context. Raises ConfigError.
    """
    if context is not None:
        if url is not None:
            raise ConfigError("--url and --context both name a cluster: leave one out")
        return read_context(context, "--context")
    if url is not None or os.environ.get(URL_VARIABLE):
        return url
    if name := os.environ.get(CONTEXT_VARIABLE):
        return read_context(name, CONTEXT_VARIABLE)
    if overriding_variable() is None and (name := current_name()):
        return read_context(name, "the current context")
    return None


def overriding_variable() -> str | None:
    """The variable because of which commands do not use the current context."""
    variables = (URL_VARIABLE, CONTEXT_VARIABLE, *_NODE_LOGIN_VARIABLES)
    return next((name for name in variables if os.environ.get(name)), None)


def context_names() -> list[str]:
    folder = _find_folder()
    files = (folder / "contexts").glob("*.json") if folder else ()
    return sorted(file.stem for file in files if _NAME.fullmatch(file.stem))


def current_name() -> str | None:
    """A home that is missing or closed to this user, as after `su`, has none."""
    folder = _find_folder()
    if folder is None or not os.access(folder / "current-context", os.F_OK):
        return None
    try:
        return read_text(folder / "current-context").strip() or None
    except TextError as error:
        raise ConfigError(f"{error}; `warren context use` writes it anew") from None


def require_context(name: str, source: str = "") -> Path:
    """The file of a context that exists. `source` says where the name is from. Raises ConfigError."""
    if name not in (names := context_names()):
        known = f"there are {', '.join(names)}" if names else "`warren context add` makes one"
        shown = repr(name) if _NAME.fullmatch(name) else "of that name"  # it may be a URL with a password
        raise ConfigError(f"{source}{': ' * bool(source)}there is no context {shown}: {known}")
    return _file_of(name)


def read_context(name: str, source: str = "") -> Context:
    """See `require_context`."""
    file = require_context(name, source)
    remedy = f"correct it, or replace it with `warren context add {name}`"
    try:
        fields = json.loads(read_text(file))
    except TextError as error:
        raise ConfigError(f"context {name}: {error}") from None
    except (ValueError, RecursionError) as error:
        raise ConfigError(f"{file} is not JSON ({error}): {remedy}") from None
    if fault := _fault_in(fields):
        raise ConfigError(f"{file} {fault}: {remedy}")
    context = Context(name, **fields)
    if context.password and file.stat().st_mode & 0o077:
        print_note(f"warning: {file} holds a password, and is open to other users: give it the mode 600")
    return context


def _fault_in(fields: object) -> str | None:
    """The answer repeats no value, since any may be a password."""
    if not isinstance(fields, dict):
        return "is no JSON object"
    for key, value in fields.items():
        if key not in Context._fields[1:]:
            return f"has the unknown field {key!r}"
        if not isinstance(value, str):
            return f"must have a text as {key}"
    if not fields.get("url"):
        return "has no url"
    if not fields.get("user") and (fields.get("password") or fields.get("password_file")):
        return "has a password, but no user"
    return "has a login in its url, which belongs in user and password" if "@" in fields["url"] else None


def check_name(name: str) -> None:
    if not _NAME.fullmatch(name):
        raise ConfigError(
            f"the name of a context has 1 to {NAME_CHARACTERS_MAX} letters, digits, dots, hyphens and underscores, "
            "and begins with a letter or a digit"
        )


def write_context(context: Context) -> None:
    """Replace all that was stored under its name, so that no old password stays beside a new URL."""
    fields = {key: value for key, value in context._asdict().items() if value and key != "name"}
    _write(_file_of(context.name), json.dumps(fields, indent=2))


def write_current_name(name: str | None) -> None:
    _write(_folder() / "current-context", name or "")


def _write(file: Path, text: str) -> None:
    fsync.make_directory(file.parent, mode=0o700)
    draft = file.with_name(f".{file.name}.{os.getpid()}")
    fsync.write(file, f"{text}\n".encode(), mode=0o600, temporary=draft)


def _file_of(name: str) -> Path:
    return _folder() / "contexts" / f"{name}.json"


def _folder() -> Path:
    if (folder := _find_folder()) is None:
        raise ConfigError("there is no place for contexts: set XDG_CONFIG_HOME or HOME to an absolute path")
    return folder


def _find_folder() -> Path | None:
    """The XDG Base Directory Specification has a relative path ignored."""
    homes = (Path(os.environ.get("XDG_CONFIG_HOME", "")), Path(os.environ.get("HOME", ""), ".config"))
    return next((home / "warren" for home in homes if home.is_absolute()), None)
