"""Loads the settings of a node (`model.Config`), and names the source of a bad value in one line.

Precedence: a flag of `warren serve`, a `WARREN_...` variable, the TOML file, the default.

What a release has accepted stays accepted (tests/compatibility). If a value has no effect, or not the one that it seems
to have, `Config.notes` has a warning for the log.
"""

import os
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import TypeVar

from pydantic import ValidationError

from node.config.model import ENV_PREFIX, Config
from node.config.quantities import note_on_loose_size
from node.config.textfile import TextError, decode, read_secret_file
from node.fatal_errors import ConfigError

__all__ = ["ALIASES", "ENV_PREFIX", "RETIRED", "SECRETS", "Config", "ConfigError", "load", "setting_names"]

# Kubernetes sets these in every pod beside a service whose name begins with "warren": WARREN_PORT_5672_TCP_ADDR
# and, as a URL, WARREN_PORT.
_K8S_SERVICE_VARIABLE = re.compile(
    r"\w+_(SERVICE_HOST=.*|SERVICE_PORT(_\w+)?=.*|PORT_\d+_(TCP|UDP|SCTP)(_\w+)?=.*|PORT=\w+://.*)", re.DOTALL
)
# With another value, such as WARREN_PORT=5672, the name of a service link may have been meant as a setting.
_K8S_LIKE_VARIABLE_NAME = re.compile(r".*_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT|PORT_\d+_TCP(_\w+)?)")
# These are read by the files in deploy/compose and by commands such as `warren queues`, and stand in the same
# shell as `warren serve`.
_OTHER_TOOLS_VARIABLES = re.compile(
    r"WARREN_(URL|CONTEXT|FROM_PASSWORD|BACKUP_(RECIPIENTS|IDENTITY(_FILE)?)|IMAGE"
    r"|PORT_(AMQP|HTTP|STREAM|(WEB_)?(MQTT|STOMP))_\d)"
)
_Value = TypeVar("_Value")
_FormerSecretValues = dict[tuple[str, str], str]
"""What earlier releases read from the file of a secret, by the name of the setting and its value."""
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
_FORMER_SECRET_WARNINGS = {
    "cluster_secret": "nodes of earlier releases count them, and are still recognised",
    "default_password": "if an earlier release bootstrapped the cluster, the stored password has them: "
    "set reset_default_user to store it without",
}
"""What follows if an earlier release has read the file of a secret otherwise; see `textfile.SecretFile`."""
RETIRED = {"rejoin": "a node that has lost its disk gets its data back by itself"}
"""Settings of earlier releases that are accepted with any value and have no effect, each with the reason."""
ALIASES = {
    "tls_authority_file": "tls_ca_file",
    "cluster_authority_file": "cluster_ca_file",
    "oauth_authority_file": "oauth_ca_file",
}
"""Old name -> setting. Both names are one setting, so the usual precedence holds between their sources."""


def setting_names() -> list[str]:
    """Every name that a flag, a variable or a line of the file can have."""
    return [*Config.model_fields, *[f"{name}{_FILE}" for name in SECRETS], *ALIASES, *RETIRED]


def load(file: Path | None, flags: Mapping[str, str]) -> Config:
    """Build the settings from file, variables and flags.

    `file` is in TOML. `flags` has only those that were given, by their names in `setting_names`.

    Raises:
        ConfigError: one line that names the setting and where it was set.
    """
    from_file = _read(file) if file else {}
    _reject_unknown(file, from_file)
    former: _FormerSecretValues = {}
    config = _build(file, from_file, flags, former)
    notes = [*_notes_on_values(file, from_file, flags), *_notes_on_variables(), *_notes_on_sign_on(config)]
    if config.disk_free_bytes_min >= config.store_size_bytes_max:
        # The store could never have so much free space, and publishers would wait for ever.
        config = config.model_copy(update={"disk_free_bytes_min": config.store_size_bytes_max // 2})
        notes.append(
            "disk_free_bytes_min is not less than store_size_bytes_max, so half of the store is kept free instead: "
            f"{config.disk_free_bytes_min >> 20} MiB"
        )
    notes += [
        f"{name}{_FILE}: a byte order mark, blank lines and the zero bytes of UTF-16 are no part of the value; {advice}"
        for name, advice in _FORMER_SECRET_WARNINGS.items()
        if (name, getattr(config, name)) in former
    ]
    notes += [
        f"{name} begins or ends with white space, which is part of the value"
        for name in SECRETS
        if (value := getattr(config, name)) != value.strip()
    ]
    config._former_cluster_secret = former.get(("cluster_secret", config.cluster_secret), "")
    config._notes = tuple(notes)
    return config


def _build(
    file: Path | None, from_file: Mapping[str, object], flags: Mapping[str, str], former: _FormerSecretValues
) -> Config:
    def in_file(name: str) -> str:
        return f"{file}: {name}"

    from_file = _resolve_secret_files(_without_retired(from_file), in_file, former)
    flags = _resolve_secret_files(_without_retired(flags), _flag_name, former)
    overrides = _secrets_of_variables(former) | _aliases_of_variables() | _resolve_aliases(flags, _flag_name)
    try:
        return Config.model_validate(_resolve_aliases(from_file, in_file) | _read_variables() | overrides)
    except ValidationError as error:
        raise ConfigError(_format_error(error, file, from_file, flags)) from None


def _read_variables() -> dict[str, str]:
    """The settings that variables set under their present names."""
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
    names = [name, *(alias for alias, setting in ALIASES.items() if setting == name)]
    origins = [
        *(_flag_name(each) for each in names if each in flags),
        *(_variable_name(each) for each in names if _variable_name(each) in os.environ),
        *(f"{file}: {each}" for each in names if each in from_file),
    ]
    return origins[0] if origins else name


def _resolve_aliases[Value](given: Mapping[str, _Value], spell: Callable[[str], str]) -> dict[str, _Value]:
    """The settings of one source under their present names. An empty value does not conflict with another."""
    settings = {name: value for name, value in given.items() if name not in ALIASES}
    for alias, name in ALIASES.items():
        if alias not in given:
            continue
        if given[alias] and given.get(name) and given[alias] != given[name]:
            raise ConfigError(
                f"{spell(name)} and its old name {spell(alias)} have different values: remove one of them"
            )
        settings[name] = given.get(name) or given[alias]
    return settings


def _aliases_of_variables() -> dict[str, str]:
    """The settings that a variable sets under an old name."""
    environment = _environment()
    names = [each for pair in ALIASES.items() if _variable_name(pair[0]) in environment for each in pair]
    return _resolve_aliases(
        {name: environment.get(_variable_name(name), "") for name in names}, _variable_name
    )


def _without_retired[Value](given: Mapping[str, _Value]) -> dict[str, _Value]:
    return {name: value for name, value in given.items() if name not in RETIRED}


def _notes_on_values(
    file: Path | None, from_file: Mapping[str, object], flags: Mapping[str, str]
) -> Iterator[str]:
    variables = {
        name: os.environ[_variable_name(name)]
        for name in setting_names()
        if _variable_name(name) in os.environ
    }
    for name, value in {**from_file, **variables, **flags}.items():
        origin = _setting_source(name, file, from_file, flags)
        if name in RETIRED:
            yield f"{origin} has no effect any more, and can be removed: {RETIRED[name]}"
        elif note := note_on_loose_size(name, value):
            yield f"{origin}: {note}"


def _notes_on_variables() -> Iterator[str]:
    for variable in filter(_K8S_LIKE_VARIABLE_NAME.fullmatch, _unknown_variables()):
        yield (
            f"{variable} is no setting, and has no effect: a port is part of an address, such "
            f"as {_variable_name('amqp')}"
        )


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
    given: Mapping[str, _Value], spell: Callable[[str], str], former: _FormerSecretValues
) -> dict[str, _Value | str]:
    """Read the secrets whose files are named.

    Args:
        given: settings that come from one place.
        spell: how a setting is written there, for an error message.
        former: gets what earlier releases would have read.
    """
    settings: dict[str, _Value | str] = dict(given)
    for name in SECRETS:
        path = settings.pop(f"{name}{_FILE}", "")
        if not path:
            continue
        if settings.get(name):
            raise ConfigError(f"{spell(name)} and {spell(name + _FILE)} are both set: remove one of them")
        try:
            secret = read_secret_file(Path(str(path)))
        except TextError as error:
            raise ConfigError(f"{spell(name + _FILE)}: {error}") from None
        settings[name] = secret.text
        if secret.former is not None:
            former[name, secret.text] = secret.former
    return settings


def _secrets_of_variables(former: _FormerSecretValues) -> dict[str, str]:
    """The secrets that variables name a file for."""
    names = [name for name in SECRETS if os.environ.get(_variable_name(name + _FILE))]
    given = {
        each: os.environ.get(_variable_name(each), "") for name in names for each in (name, name + _FILE)
    }
    return _resolve_secret_files(given, _variable_name, former)


def _reject_unknown(file: Path | None, from_file: Mapping[str, object]) -> None:
    for name in from_file:
        if name not in setting_names():
            raise ConfigError(f"{file}: there is no setting {name!r} (see warren serve --help)")
    for variable in _unknown_variables():
        if not _K8S_LIKE_VARIABLE_NAME.fullmatch(variable):
            raise ConfigError(f"{variable}: there is no such setting (see warren serve --help)")


def _unknown_variables() -> list[str]:
    """Those with our prefix that are neither a setting nor meant for another program."""
    valid = [_variable_name(name) for name in (*setting_names(), "config", "in_image")]
    return [
        variable
        for variable, value in sorted(os.environ.items())
        if variable.startswith(ENV_PREFIX)
        and variable not in valid
        and not _OTHER_TOOLS_VARIABLES.fullmatch(variable)
        and not _K8S_SERVICE_VARIABLE.fullmatch(f"{variable}={value}")
    ]


def _read(file: Path) -> dict[str, object]:
    try:
        return tomllib.loads(decode(file.read_bytes(), "it"))
    except OSError as error:
        raise ConfigError(f"cannot read configuration {file}: {error.strerror or error}") from None
    except (tomllib.TOMLDecodeError, TextError) as error:
        raise ConfigError(f"cannot read configuration {file}: {error}".replace("\n", " ")) from None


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
