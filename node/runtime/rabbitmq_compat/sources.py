"""Finds what configures RabbitMQ in a container: variables, and the files under /etc/rabbitmq."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

from node.config.settings import ConfigError
from node.config.textfile import TextError, read_secret_file, read_text
from node.runtime.rabbitmq_compat import conf_keys
from node.runtime.rabbitmq_compat.conf_keys import ConfEntry, Include

VARIABLE_PREFIX = "RABBITMQ_"
DATA_VARIABLES = ("RABBITMQ_MNESIA_DIR", "RABBITMQ_MNESIA_BASE")
INCLUDE_DEPTH_MAX = 16
INCLUDED_FILES_MAX = 1000
"""For each file that is not included itself. A file counts as often as it is read."""
_FILE_REFERENCE_PATTERN = re.compile(r"\$\(<\s*([^\0]+?)\s*\)")
# Kubernetes sets these in every pod beside a service whose name begins with "rabbitmq".
_K8S_SERVICE_VARIABLE = re.compile(r"\w+_(SERVICE_(HOST|PORT\w*)=.*|PORT_\d+_(TCP|UDP)\w*=.*|PORT=\w+://.*)")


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
            sources.entries += _ConfReader(environment, sources.notes).read(file)
    for name in ("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_SERVER_START_ARGS"):
        sources.entries += conf_keys.from_erlang_flags(variables.pop(name, ""), name)
    sources.plugins = _plugins(variables, folder, sources.notes)
    sources.entries += _entries_of(variables, conf_keys.IMAGE_VARIABLES)
    if (file := folder / "rabbitmq-env.conf").is_file():
        sources.notes.append(f"{file} is not read: set its variables in the environment of the container")
    return sources


def read_plugins(environment: Mapping[str, str]) -> frozenset[str]:
    """Only the names of the enabled plugins. Raises ConfigError."""
    return frozenset(_plugins(_variables(environment), Path("/etc/rabbitmq"), []))


class _ConfReader:
    """Reads a file in the format of rabbitmq.conf, and the files that it names. Paths start at the file's folder."""

    def __init__(self, environment: Mapping[str, str], notes: list[str]) -> None:
        self._environment = environment
        self._notes = notes
        self._included_count = 0

    def read(self, file: Path, outer: tuple[Path, ...] = ()) -> Iterator[ConfEntry]:
        """The entries of an included file stand in the place of its line. `outer` has the files around this one."""
        for line in conf_keys.from_conf(_read(file, self._notes), str(file), self._environment):
            if isinstance(line, Include):
                yield from self._include(line, (*outer, file))
            elif named := _FILE_REFERENCE_PATTERN.fullmatch(line.value):
                yield _with_value_from_file(file.parent / named[1], line)
            else:
                yield line

    def _include(self, line: Include, outer: tuple[Path, ...]) -> Iterator[ConfEntry]:
        pattern = outer[-1].parent / line.path
        try:
            files = sorted(file for file in pattern.parent.iterdir() if fnmatchcase(file.name, pattern.name))
            files = [file for file in files if file.is_file()]
        except FileNotFoundError, NotADirectoryError:
            files = []
        except OSError as error:
            raise ConfigError(f"{line.origin}: cannot read {pattern.parent}: {error.strerror}") from None
        if not files:  # RabbitMQ starts, too
            self._notes.append(f"{line.origin} includes nothing: no file matches {pattern}")
        for file in files:
            self._included_count += 1
            if any(map(file.samefile, outer)):
                raise ConfigError(f"{line.origin}: {file} would include itself: narrow or remove that line")
            if len(outer) > INCLUDE_DEPTH_MAX:
                raise ConfigError(
                    f"{line.origin}: includes are nested deeper than {INCLUDE_DEPTH_MAX} levels"
                )
            if self._included_count > INCLUDED_FILES_MAX:
                raise ConfigError(f"{line.origin}: more than {INCLUDED_FILES_MAX} files are included")
            yield from self.read(file, outer)


def _with_value_from_file(file: Path, entry: ConfEntry) -> ConfEntry:
    """For `$(<FILE)`. There is no safe value without the file: a password would be guest, or the file's name."""
    try:
        return entry._replace(value=read_secret_file(file))
    except TextError as error:
        raise ConfigError(f"{entry.origin}: {error}") from None


def _variables(environment: Mapping[str, str]) -> dict[str, str]:
    """An empty variable is not set, as for RabbitMQ. Compose makes one of `${NAME}` if it has no value."""
    return {
        name: value
        for name, value in sorted(environment.items())
        if name.startswith(VARIABLE_PREFIX)
        and value
        and not _K8S_SERVICE_VARIABLE.fullmatch(f"{name}={value}")
    }


def _entries_of(variables: Mapping[str, str], conf_key_of: Mapping[str, str]) -> Iterator[ConfEntry]:
    for name, value in variables.items():
        if name in ("RABBITMQ_DEFAULT_USER_FILE", "RABBITMQ_DEFAULT_PASS_FILE"):
            plain = name.removesuffix("_FILE")
            if plain in variables:
                raise ConfigError(f"{plain} and {name} are both set: remove one of them")
            try:
                yield ConfEntry(conf_key_of[plain], read_secret_file(Path(value)), "", name)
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
