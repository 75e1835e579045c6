"""Loads the settings of a node (`model.Config`), and names the source of a bad value in one line.

Precedence: a flag of `warren serve`, a `WARREN_...` variable, the TOML file, the default.

An unknown name is refused. If a value has no effect, or not the one that it seems to have, `Config.notes` has a warning
for the log.
"""

import os
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from node.config.input_files import SETTINGS, read_stream
from node.config.model import ENV_PREFIX, Config
from node.config.tables import misplaced_table, slipped_settings
from node.config.textfile import TextError, decode, read_secret_file
from node.fatal_errors import ConfigError
from node.limits import JSON_DEPTH_MAX

__all__ = ["ENV_PREFIX", "SECRETS", "Config", "ConfigError", "load", "read_settings_file", "setting_names"]

# Kubernetes sets these in every pod beside a service whose name begins with "warren": WARREN_PORT_5672_TCP_ADDR
# and, as a URL, WARREN_PORT.
_K8S_SERVICE_VARIABLE = re.compile(
    r"\w+_(SERVICE_HOST=.*|SERVICE_PORT(_\w+)?=.*|PORT_\d+_(TCP|UDP|SCTP)(_\w+)?=.*|PORT=\w+://.*)", re.DOTALL
)
# These are read by the files in deploy/compose and by commands such as `warren queues`, and stand in the same
# shell as `warren serve`.
_OTHER_TOOLS_VARIABLES = re.compile(
    r"WARREN_(URL|CONTEXT|FROM_PASSWORD|BACKUP_(RECIPIENTS|IDENTITY(_FILE)?)|IMAGE"
    r"|PORT_(AMQP|HTTP|STREAM|(WEB_)?(MQTT|STOMP))_\d)"
)
_FILE = "_file"
SECRETS = (
    "cluster_secret",
    "default_password",
    "mqtt_anonymous_password",
    "stomp_anonymous_password",
    "sso_client_secret",
    "ldap_lookup_password",
    "ldap_query_password",
    "standby_password",
)
"""Settings that no error text repeats. Each can also be read from a file: `cluster_secret_file` names it."""


def setting_names() -> list[str]:
    """Every name that a flag, a variable or a line of the file can have."""
    return [*Config.model_fields, *[f"{name}{_FILE}" for name in SECRETS]]


def load(file: Path | None, flags: Mapping[str, str]) -> Config:
    """Build the settings from file, variables and flags.

    `file` is in TOML. `flags` has only those that were given, by their names in `setting_names`.

    Raises:
        ConfigError: one line that names the setting and where it was set.
    """
    from_file = read_settings_file(file) if file else {}
    _reject_unknown(file, from_file)
    slipped = [f"{file}: {text}" for text in slipped_settings(from_file, setting_names())]
    try:
        config = _build(file, from_file, flags)
    except ConfigError as error:
        raise ConfigError("; ".join([str(error), *slipped])) from None
    notes = [*slipped, *_notes_on_sign_on(config)]
    if config.disk_free_bytes_min >= config.store_size_bytes_max:
        # The store could never have so much free space, and publishers would wait for ever.
        config = config.model_copy(update={"disk_free_bytes_min": config.store_size_bytes_max // 2})
        notes.append(
            "disk_free_bytes_min is not less than store_size_bytes_max, so half of the store is kept free instead: "
            f"{config.disk_free_bytes_min >> 20} MiB"
        )
    notes += [
        f"{name} begins or ends with white space, which is part of the value"
        for name in SECRETS
        if (value := getattr(config, name)) != value.strip()
    ]
    config._notes = tuple(notes)
    return config


def _build(file: Path | None, from_file: Mapping[str, object], flags: Mapping[str, str]) -> Config:
    def in_file(name: str) -> str:
        return f"{file}: {name}"

    from_file = _resolve_secret_files(from_file, in_file)
    flags = _resolve_secret_files(flags, _flag_name)
    variables = _read_variables() | _secrets_of_variables()
    try:
        return Config.model_validate(from_file | variables | flags)
    except ValidationError as error:
        raise ConfigError(_format_error(error, file, from_file, flags)) from None


def _read_variables() -> dict[str, str]:
    environment = _environment()
    names = [name for name in Config.model_fields if _variable_name(name) in environment]
    return {name: environment[_variable_name(name)] for name in names}


def _environment() -> dict[str, str]:
    """The case of a variable's name is ignored."""
    return {key.upper(): value for key, value in os.environ.items()}


def _variable_name(name: str) -> str:
    return f"{ENV_PREFIX}{name.upper()}"


def _flag_name(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def _setting_source(
    name: str, file: Path | None, from_file: Mapping[str, object], flags: Mapping[str, str]
) -> str:
    """A setting as it is written in the place that counts."""
    if name in flags:
        return _flag_name(name)
    if _variable_name(name) in _environment():
        return _variable_name(name)
    return f"{file}: {name}" if name in from_file else name


def _notes_on_sign_on(config: Config) -> Iterator[str]:
    given = config.model_fields_set
    if not config.sso_client_id:
        if names := sorted(name for name in given if name.startswith("sso_") and getattr(config, name)):
            yield f"single sign-on is off without sso_client_id, so these have no effect: {', '.join(names)}"
    elif "oauth_user_claims" not in given:
        yield (
            "the audit trail names those who sign in by the claim sub, which is often an opaque id: "
            "set oauth_user_claims to a claim with their name, such as preferred_username"
        )


def _resolve_secret_files[Value](
    given: Mapping[str, Value], spell: Callable[[str], str]
) -> dict[str, Value | str]:
    """Read the secrets whose files are named.

    Args:
        given: settings that come from one place.
        spell: how a setting is written there, for an error message.
    """
    settings: dict[str, Value | str] = dict(given)
    for name in SECRETS:
        path = settings.pop(f"{name}{_FILE}", "")
        if not path:
            continue
        if settings.get(name):
            raise ConfigError(f"{spell(name)} and {spell(name + _FILE)} are both set: remove one of them")
        try:
            settings[name] = read_secret_file(Path(str(path)))
        except TextError as error:
            raise ConfigError(f"{spell(name + _FILE)}: {error}") from None
    return settings


def _secrets_of_variables() -> dict[str, str]:
    """The secrets that variables name a file for."""
    environment = _environment()
    names = [name for name in SECRETS if environment.get(_variable_name(name + _FILE))]
    given = {
        each: environment.get(_variable_name(each), "") for name in names for each in (name, name + _FILE)
    }
    return _resolve_secret_files(given, _variable_name)


def _reject_unknown(file: Path | None, from_file: Mapping[str, object]) -> None:
    if fault := misplaced_table(from_file):
        raise ConfigError(f"{file}: {fault}")
    for name in from_file:
        if name not in setting_names():
            raise ConfigError(f"{file}: there is no setting {name!r} (see warren serve --help)")
    if variables := _unknown_variables():
        raise ConfigError(f"{variables[0]}: there is no such setting (see warren serve --help)")


def _unknown_variables() -> list[str]:
    """Those with our prefix that are neither a setting nor meant for another program."""
    valid = [_variable_name(name) for name in (*setting_names(), "config", "in_image")]
    return [
        variable
        for variable, value in sorted(os.environ.items())
        if (name := variable.upper()).startswith(ENV_PREFIX)
        and name not in valid
        and not _OTHER_TOOLS_VARIABLES.fullmatch(name)
        and not _K8S_SERVICE_VARIABLE.fullmatch(f"{name}={value}")
    ]


def read_settings_file(file: Path) -> dict[str, Any]:
    """Its keys and values, unchecked. Raises ConfigError."""
    too_deep = f"it is nested deeper than {JSON_DEPTH_MAX} levels"
    try:
        with file.open("rb") as stream:
            values = tomllib.loads(decode(read_stream(stream, "it", SETTINGS), "it"))
    except OSError as error:
        reason = error.strerror or str(error)
    except (tomllib.TOMLDecodeError, TextError) as error:
        reason = str(error).replace("\n", " ")
    except ValueError:
        reason = "it has a number with too many digits"
    except RecursionError:
        reason = too_deep
    else:
        if _fits_levels(values, JSON_DEPTH_MAX):
            return values
        reason = too_deep
    raise ConfigError(f"cannot read configuration {file}: {reason}")


def _fits_levels(value: object, levels: int) -> bool:
    """Dotted keys nest without any recursion of the parser."""
    if not isinstance(value, dict | list):
        return True
    members = value.values() if isinstance(value, dict) else value
    return levels > 0 and all(_fits_levels(each, levels - 1) for each in members)


def _format_error(
    error: ValidationError, file: Path | None, from_file: Mapping[str, object], flags: Mapping[str, str]
) -> str:
    first = error.errors(include_url=False, include_context=False)[0]
    reason = first["msg"].removeprefix("Value error, ").replace("Input should", "must").replace("\n", " ")
    if not first["loc"]:
        return reason
    name = str(first["loc"][0])
    origin = _setting_source(name, file, from_file, flags)
    # Our own reasons name the value where it helps. pydantic names only what should have been there.
    if name in SECRETS or first["type"] == "value_error":
        return f"{origin}: {reason}"
    return f"{origin}: {reason}, not {first['input']!r}"
