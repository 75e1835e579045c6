"""The settings of `warren serve`: Warren's own, then what was written for RabbitMQ, then the defaults of the image.

Warren's own settings always win. Each key, variable or plugin of RabbitMQ that has no effect is named once in the log.
"""

import os
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from itertools import permutations
from pathlib import Path
from typing import Final

from node.config.formation_hints import FormationHints
from node.config.rabbitmq_plugins import PLUGINS_BUILT_IN, PLUGINS_BY_PROTOCOL, PLUGINS_WITH_PORTS
from node.config.settings import ENV_PREFIX, Config, ConfigError, load
from node.runtime.protocols import all_listeners
from node.runtime.rabbitmq_compat import image, sources, volume
from node.runtime.rabbitmq_compat.auth_backends import NO_LDAP_RULE_TEXT, UnusableBackend
from node.runtime.rabbitmq_compat.conf_keys import STATIC_SHOVELS_KEY, ConfEntry
from node.runtime.rabbitmq_compat.formation import translate_formation
from node.runtime.rabbitmq_compat.keys import Keys, Setting
from node.runtime.rabbitmq_compat.sign_on import SIGN_ON
from node.runtime.rabbitmq_compat.sources import Sources
from node.runtime.rabbitmq_compat.translation import translate
from node.storage.data_directory import REMOTE_GUEST_MARKER, has_data
lazy from node.auth.backend_chain import make_chain  # few nodes need it this early

_IMAGE_ADDRESSES = {
    "amqp": "0.0.0.0:5672",
    "http": "0.0.0.0:15672",
    "metrics": "0.0.0.0:15692",
    "cluster": "0.0.0.0:7672",
}
_BEST_EFFORT_PROTOCOLS = {"stomp": "STOMP", "stream": "the stream protocol"}
"""A fault in the keys of these protocols closes only their ports. Many set-ups enable their plugins without a use."""
_BACKEND_PREFIXES = {"http": "auth_http_", "ldap": "ldap_"}

_ADVICE_BY_PATTERN: Final = {
    r"max_(connections|channels_per_connection)=": "it must be a whole number",
    r"(mqtt|stomp|stream)\.max_connections=\d": (
        "max_connections counts the clients of all protocols together, and users and virtual hosts can have limits"
    ),
    r"(management|prometheus)\.(tcp|ssl)\.max_connections=\d": "HTTP has a fixed share of the file descriptors",
    r"(stomp\.max_frame_size_unauthenticated|stream\.initial_frame_max)=": (
        "the size of frames before the login cannot be set"
    ),
    r"stream\.max_super_stream_partitions=\d": "set the limit max-queues of the virtual host",
    (
        r"stream\.max_uncompressed_|channel_tx_message_max=|mqtt\.max_\w+_per_packet="
        r"|(policies|runtime_parameters\.global|management\.polling_consumer)\.max_"
        r"|event_exchange\.runtime_parameters\.include_value=false"
    ): "Warren has no setting for it",
    r"consumer_disconnected_timeout=": "set the policy key consumer-disconnected-timeout",
    r"auth_oauth2\.(.+\.)?scope_pattern_syntax=regex": (
        "a * in a scope matches any text, so a regular expression may allow more or less than it should: "
        "write the scopes with wildcards"
    ),
    r"amqp(10)?_client\.ssl_options\.": (
        "a link verifies its peer by the system's CAs, unless its URI has options such as cacertfile"
    ),
    r"(web_(mqtt|stomp)\.hsts\.policy|management\.(headers\.referrer_policy|http\.hide_allow_header))=(?!false$)": (
        "set such headers in a reverse proxy"
    ),
    r"management\.definitions\.require_json_extension=true": "an upload must be JSON, whatever its name is",
}
"""By a pattern for `key=value`."""


def load_settings(
    file: Path | None, flags: Mapping[str, str], root: Path = Path("/"), *, scratch: Path | None = None
) -> Config:
    """Build the settings of a node, as `node.config.settings.load` does, with RabbitMQ's below them.

    With `scratch`, nothing is written outside that folder: a running node keeps its files, and none is prepared.

    Raises:
        ConfigError: one line that names the setting and where it was set.
    """
    own = load(file, flags)
    is_image = image.is_image()
    rabbitmq = sources.read_all(os.environ, root / "etc/rabbitmq") if is_image else _read_variables(own)
    if not is_image and not rabbitmq.entries:
        return own.with_notes(rabbitmq.notes)
    config_of = partial(_translated_config, own, file=file, flags=flags, root=root, scratch=scratch)
    return config_of(_without_faulty_plugins(rabbitmq, config_of)).with_plugins(rabbitmq.plugins)


def _without_faulty_plugins(rabbitmq: Sources, config_of: Callable[[Sources], Config]) -> Sources:
    """Admits the protocols of `_BEST_EFFORT_PROTOCOLS` one by one, so that a fault in one does not close another."""

    def without(protocols: list[str]) -> Sources:
        off = {name for protocol in protocols for name in PLUGINS_BY_PROTOCOL[protocol]}
        plugins = {name: source for name, source in rabbitmq.plugins.items() if name not in off}
        return replace(rabbitmq, plugins=plugins)

    wanted = [
        protocol
        for protocol in _BEST_EFFORT_PROTOCOLS
        if rabbitmq.plugins.keys() & PLUGINS_BY_PROTOCOL[protocol]
    ]
    faults: dict[str, str] = {}
    for index, protocol in enumerate(wanted):
        try:
            _check_ports(config_of(without([*faults, *wanted[index + 1 :]])), protocol)
        except ConfigError as error:
            faults[protocol] = f"the plugins for {_BEST_EFFORT_PROTOCOLS[protocol]} stay off: {error}"
    return replace(without([*faults]), notes=[*rabbitmq.notes, *faults.values()])


def _check_ports(config: Config, protocol: str) -> None:
    """A node may have had one of the protocol's usual ports for something else."""
    listeners = [*all_listeners(config), ("cluster", config.cluster)]
    for (name, one), (other_name, other) in permutations(listeners, 2):
        if protocol in name and name != other_name and one.may_collide(other):
            raise ConfigError(f"port {one.port} would be both {name} and {other_name}")


def _translated_config(
    own: Config,
    rabbitmq: Sources,
    *,
    file: Path | None,
    flags: Mapping[str, str],
    root: Path,
    scratch: Path | None,
) -> Config:
    unusable: dict[str, str] = {}
    while True:  # once more for each of REMOTE_BACKENDS and for single sign-on, at most
        try:
            translation = translate(
                rabbitmq.entries, rabbitmq.plugins, processes=own.processes, unusable=unusable
            )
            return _merged_config(
                own, rabbitmq, translation, file=file, flags=flags, root=root, scratch=scratch
            )
        except UnusableBackend as error:
            if error.backend in unusable:
                raise
            unusable[error.backend] = str(error)


def _merged_config(
    own: Config,
    rabbitmq: Sources,
    translation: Keys,
    *,
    file: Path | None,
    flags: Mapping[str, str],
    root: Path,
    scratch: Path | None,
) -> Config:
    explicit = set(own.model_fields_set)
    notes: list[str] = []
    defaults, hints = {}, FormationHints()
    if image.is_image():
        # Images have always set these by variables, which go before the file. A node must not move because of that.
        for name in (*_IMAGE_ADDRESSES, "data"):
            if name in explicit and name not in flags and f"{ENV_PREFIX}{name.upper()}" not in os.environ:
                explicit.remove(name)
                notes.append(f"{file}: {name} has no effect in the image: set {ENV_PREFIX}{name.upper()}")
        data = _data_directory(own, explicit, root, notes, may_make=scratch is None)
        explicit -= {name for name in ("peers", "seeds", "cluster_secret") if not getattr(own, name)}
        hints = translate_formation(translation, own, explicit, root=root, data=data)
        defaults = _image_defaults(own, explicit, translation, root, notes, data=data, scratch=scratch)
    if "rabbitmq_event_exchange" in rabbitmq.plugins:
        defaults["events_need_tag"] = "false"  # who enables the plugin shows events to all who may read them
    translated = {name: each for name, each in translation.settings.items() if name not in explicit}
    notes += [
        f"{each.entry.origin} has no effect: Warren's own setting goes first"
        for name, each in translation.settings.items()
        if name in explicit
    ]
    values = defaults | {name: each.value for name, each in translated.items()}
    try:
        config = load(
            file, {name: value for name, value in values.items() if name not in explicit} | dict(flags)
        )
        if "auth_backends" in translated:
            make_chain(config)  # it reads the backends' files, and connects to nothing
    except ConfigError as error:
        raise _error_with_rabbitmq_key(error, translated, explicit) from None
    if "loopback_users" in defaults and "loopback_users" not in explicit:
        config = config.with_guest_open_while_alone()
    notes = [*rabbitmq.notes, *translation.notes, *notes, *_notes_on_unused(translation.unused, rabbitmq)]
    return config.with_notes(notes).with_formation(hints)


def _error_with_rabbitmq_key(
    error: ConfigError, translated: Mapping[str, Setting], explicit: set[str]
) -> ConfigError:
    """Names the key of RabbitMQ in place of its setting, and the backend that the node can do without."""
    flag, _, reason = str(error).partition(": ")
    name = flag.removeprefix("--").replace("-", "_")
    text = f"{translated[name].entry.origin}: {reason}" if name in translated else str(error)
    if name.startswith("sso_") and name in translated:
        return UnusableBackend(SIGN_ON, text)
    if name == "ldap_vhost_query" and "auth_backends" in translated and name not in explicit:
        return ConfigError(f"{translated['auth_backends'].entry.source}: {NO_LDAP_RULE_TEXT}")
    if "auth_backends" in translated and name not in explicit:
        for backend, prefix in _BACKEND_PREFIXES.items():
            if backend in translated["auth_backends"].value and name.startswith((prefix, "auth_cache_")):
                return UnusableBackend(backend, text)
    return ConfigError(text)


def _read_variables(own: Config) -> Sources:
    """Outside the image they may be meant for another program, so a fault in them stops the node only for safety."""
    try:
        return sources.read_variables(os.environ)
    except ConfigError as error:
        is_open_to_others = own.default_user not in own.loopback_users and not has_data(own.data)
        if "default_password" not in own.model_fields_set and (is_open_to_others or own.reset_default_user):
            raise
        return Sources(notes=[f"{error}; so no RABBITMQ_DEFAULT_* variable has an effect"])


def _data_directory(own: Config, explicit: set[str], root: Path, notes: list[str], *, may_make: bool) -> Path:
    """Adds to the notes. Raises ConfigError, before anything is written."""
    data, on_volume = (own.data, []) if "data" in explicit else volume.choose_data_directory(root, os.environ)
    notes += on_volume
    notes += volume.check_rabbitmq_data(
        root, os.environ, may_start=own.ignore_rabbitmq_data or has_data(data)
    )
    if may_make and "data" not in explicit:
        volume.make_data_directory(data, root)
    return data


def _image_defaults(
    own: Config,
    explicit: set[str],
    translation: Keys,
    root: Path,
    notes: list[str],
    *,
    data: Path,
    scratch: Path | None,
) -> dict[str, str]:
    """What the image sets where nobody else does. Adds to the notes, and corrects the translation."""
    defaults = _IMAGE_ADDRESSES | {"data": str(data)}
    loopback = translation.settings.get("loopback_users")
    if (
        not own.peers
        and not own.seeds
        and (not has_data(data) or os.access(data / REMOTE_GUEST_MARKER, os.F_OK))
    ):
        defaults["loopback_users"] = ""
        if loopback is None and "loopback_users" not in explicit:
            defaults["private_network_users"] = "guest"
    elif (
        loopback is not None and "guest" not in loopback.value.split(",") and "loopback_users" not in explicit
    ):
        translation.settings["loopback_users"] = loopback._replace(value=f"guest,{loopback.value}")
        notes.append(
            f"{loopback.entry.origin} does not open a cluster, or data that were closed to guest: "
            f"to let guest in from other machines, set {ENV_PREFIX}LOOPBACK_USERS to an empty text"
        )
    if translation.signing_keys and "oauth_keys_file" not in explicit:
        folder = scratch or root / image.RUNTIME_DIRECTORY
        defaults["oauth_keys_file"] = str(image.join_signing_keys(translation.signing_keys, folder))
    unnamed = root / "etc/rabbitmq/definitions.json"
    if "definitions" not in {*translation.settings, *explicit} and os.access(unnamed, os.F_OK):
        notes.append(
            f"{unnamed} is not imported, as by RabbitMQ 4: name it with load_definitions in rabbitmq.conf"
        )
    return defaults


def _notes_on_unused(unused: list[ConfEntry], rabbitmq: Sources) -> Iterator[str]:
    names: dict[str, dict[str, None]] = {}
    for entry in unused:
        if entry.key == STATIC_SHOVELS_KEY and entry.value:
            yield (
                f"{entry.source}: Warren does not run static shovels, so these move nothing: {entry.value}; "
                "add them to the definitions, or with `warren links add-shovel` (docs/operations/links.md), "
                "and then delete them from that file"
            )
        elif not warning_for(entry):
            names.setdefault(entry.source or "variables", {})[entry.name] = None
    for source, each in names.items():
        yield f"{source}: no effect in Warren: {', '.join(each)}"
    yield from filter(None, map(warning_for, unused))
    missing = [plugin for plugin in rabbitmq.plugins if plugin not in PLUGINS_BUILT_IN | PLUGINS_WITH_PORTS]
    if missing:
        yield f"{rabbitmq.plugins[missing[0]]}: Warren does not have these plugins: {', '.join(missing)}"


def warning_for(unused: ConfEntry) -> str | None:
    """Say what counts instead of the limits and guards in rabbitmq.conf that a node does not enforce.

    Unlike those of `restrictions.py`, they decide nobody's access, so they do not stop the start.

    None: the entry is no limit or guard.
    """
    for line, instead in _ADVICE_BY_PATTERN.items():
        if re.match(line, f"{unused.key}={unused.value}"):
            return f"{unused.origin} is not enforced: {instead}"
    return None
