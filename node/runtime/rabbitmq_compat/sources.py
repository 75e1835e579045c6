"""Finds what configures RabbitMQ in a container: variables, and the files under /etc/rabbitmq."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from node.config.settings import ConfigError
from node.config.textfile import TextError, read_secret_file, read_text
from node.runtime.rabbitmq_compat import conf_keys
from node.runtime.rabbitmq_compat.conf_keys import ConfEntry

PREFIX = "RABBITMQ_"
DATA_VARIABLES = ("RABBITMQ_MNESIA_DIR", "RABBITMQ_MNESIA_BASE")
# Kubernetes sets these in every pod beside a service whose name begins with "rabbitmq".
_SERVICE_LINK = re.compile(r"\w+_(SERVICE_(HOST|PORT\w*)=.*|PORT_\d+_(TCP|UDP)\w*=.*|PORT=\w+://.*)")


@dataclass(slots=True)
class Sources:
    """The RabbitMQ configuration of this container.

    Args:
        entries: in rising order of precedence.
        plugins: the name of each, and where it is enabled.
        notes: lines for the log about files that are not read.
    """

    entries: list[ConfEntry] = field(default_factory=list)
    plugins: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)


def read_variables(environment: Mapping[str, str]) -> Sources:
    """Outside the image, only the variables count: /etc/rabbitmq belongs to a RabbitMQ of that machine."""
    return Sources(list(_entries_of(_variables(environment), conf_keys.DEFAULT_VARIABLES)))


def read_all(environment: Mapping[str, str], folder: Path) -> Sources:
    """Read the variables, and the files in `folder` (/etc/rabbitmq). Raises ConfigError."""
    variables = _variables(environment)
    for name in DATA_VARIABLES:
        variables.pop(name, None)  # `node.runtime.rabbitmq_compat.volume` follows them
    sources = Sources()
    for file in _config_files(variables, folder):
        if file.suffix == ".config":
            sources.entries += conf_keys.from_erlang_config(_read(file, sources.notes), str(file))
        else:
            sources.entries += conf_keys.from_conf(_read(file, sources.notes), str(file), environment)
    for name in ("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_SERVER_START_ARGS"):
        sources.entries += conf_keys.from_erlang_flags(variables.pop(name, ""), name)
    sources.plugins = _plugins(variables, folder, sources.notes)
    sources.entries += _entries_of(variables, conf_keys.IMAGE_VARIABLES)
    if (file := folder / "rabbitmq-env.conf").is_file():
        sources.notes.append(f"{file} is not read: set its variables in the environment of the container")
    return sources


def _variables(environment: Mapping[str, str]) -> dict[str, str]:
    """An empty variable is not set, as for RabbitMQ. Compose makes one of `${NAME}` if it has no value."""
    return {
        name: value
        for name, value in sorted(environment.items())
        if name.startswith(PREFIX) and value and not _SERVICE_LINK.fullmatch(f"{name}={value}")
    }


def _entries_of(variables: Mapping[str, str], conf_key_of: Mapping[str, str]) -> Iterator[ConfEntry]:
    for name, value in variables.items():
        if name in ("RABBITMQ_DEFAULT_USER_FILE", "RABBITMQ_DEFAULT_PASS_FILE"):
            plain = name.removesuffix("_FILE")
            if plain in variables:
                raise ConfigError(f"{plain} and {name} are both set: remove one of them")
            try:
                yield ConfEntry(conf_key_of[plain], read_secret_file(Path(value)).text, "", name)
            except TextError as error:
                raise ConfigError(f"{name}: {error}") from None
        else:
            yield ConfEntry(conf_key_of.get(name, name), value, "", name)


def _config_files(variables: dict[str, str], folder: Path) -> list[Path]:
    """The files that exist, in the order in which RabbitMQ reads them. Takes the variables that name them."""
    named = variables.pop("RABBITMQ_CONFIG_FILE", "")
    main = Path(named or folder / "rabbitmq")
    endings = ("",) if main.suffix in (".conf", ".config") else (".conf", ".config")
    files = [file for ending in endings if (file := Path(f"{main}{ending}")).exists()][:1]
    if named and not files:
        variables["RABBITMQ_CONFIG_FILE"] = named  # it has no effect
    further = Path(variables.pop("RABBITMQ_CONFIG_FILES", folder / "conf.d"))
    if further.is_dir():  # `glob` would take a folder that may not be read for an empty one
        files += sorted(file for file in further.iterdir() if file.suffix == ".conf")
    else:
        files += sorted(further.parent.glob(further.name))
    advanced = Path(variables.pop("RABBITMQ_ADVANCED_CONFIG_FILE", folder / "advanced.config"))
    return [*files, advanced] if advanced.exists() else files


def _plugins(variables: dict[str, str], folder: Path, notes: list[str]) -> dict[str, str]:
    file = Path(variables.pop("RABBITMQ_ENABLED_PLUGINS_FILE", folder / "enabled_plugins"))
    if listed := variables.pop("RABBITMQ_ENABLED_PLUGINS", ""):
        return dict.fromkeys(listed.replace(",", " ").split(), "RABBITMQ_ENABLED_PLUGINS")
    return (
        dict.fromkeys(conf_keys.plugins_of(_read(file, notes), str(file)), str(file)) if file.exists() else {}
    )


def _read(file: Path, notes: list[str]) -> str:
    if file.is_dir():
        notes.append(
            f"{file} is a directory, and is not read: Docker makes one if a mounted file does not exist"
        )
        return ""
    try:
        return read_text(file)
    except TextError as error:
        raise ConfigError(str(error)) from None
