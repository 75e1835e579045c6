"""Tests the settings of a node with the code of a start, but binds no port, writes no file and asks no other node."""

import asyncio
import logging
import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from itertools import combinations
from pathlib import Path

from node.config.addresses import Address
from node.config.settings import Config
from node.fatal_errors import ConfigError, StartupError
from node.management.definitions.rehearsal import named_elsewhere, rehearse_import
from node.management.definitions.section import InvalidDefinitions
from node.net.sockets import check_distinct
from node.runtime.load_definitions import DefinitionsFile
from node.runtime.processes.shares import MEMORY_BYTES_MIN, address_of, check_shares
from node.runtime.processes.supervisor import needs_supervisor, process_numbers
from node.runtime.protocols import all_listeners
from node.runtime.standby.primary_client import PrimaryClient
from node.runtime.startup import read_inputs
from node.storage.data_directory import has_data, inspect_directory
from node.storage.roster_file import NO_SECRET_TEXT, has_stored_peers
from node.system.logs import warn_always
lazy from node.auth.oauth.provider_client import ProviderError, client_tls_context  # few nodes need it

TIGHT_MEMORY_BYTES = 160 << 20
"""A process without data takes about 105 MiB, and the alarm begins at 80 %."""
PLAUSIBLE_BYTES_MIN = 4096
"""A smaller size was probably meant in megabytes."""

logger = logging.getLogger(__name__)


def check_config(config: Config) -> None:
    """Log what a start would warn of. Raises ConfigError for what would stop it, or could never work."""
    for note in config.notes:
        warn_always(logger, note)
    inputs = read_inputs(config)
    if (alarm := inputs.tls.alarm()) and inputs.tls.peer_certificate is None:  # else it is logged already
        logger.warning("%s", alarm)
    if config.standby_of:
        PrimaryClient(config)
    _check_peers(config)
    try:
        inspect_directory(config)
        if not config.cluster_secret and os.access(config.data, os.R_OK) and has_stored_peers(config.data):
            raise ConfigError(NO_SECRET_TEXT)
        check_distinct(_listeners(config))
    except StartupError as error:
        raise ConfigError(str(error)) from error
    _warn_of_bare_sizes(config)
    _warn_of_tight_memory(config)
    _warn_of_disk_reserve(config)
    _warn_of_provider_ca(config)
    _warn_if_not_writable(config.data)
    if inputs.definitions is not None:
        _check_definitions(config, inputs.definitions)


def _check_peers(config: Config) -> None:
    """Only founders depend on all of these addresses."""
    for one, other in combinations(config.peers, 2):
        if one.address == other.address:
            fault = f"peers: {one.name} and {other.name} have the same address, {one.address}"
            if _founds_cluster(config):
                raise ConfigError(fault)
            logger.warning("%s", fault)


def _founds_cluster(config: Config) -> bool:
    return config.may_bootstrap and not has_data(config.data) and not config.standby_of


def _warn_of_bare_sizes(config: Config) -> None:
    for name in Config.model_fields:
        is_size = name.endswith(("_bytes_max", "_bytes_min")) and name in config.model_fields_set
        if is_size and 0 < (size_bytes := getattr(config, name)) < PLAUSIBLE_BYTES_MIN:
            logger.warning("%s is only %d bytes: if you mean more, add a unit such as MiB", name, size_bytes)


def _warn_of_tight_memory(config: Config) -> None:
    share_bytes = config.memory_bytes_max // config.processes
    if 0 < share_bytes <= config.cache_bytes_max:
        logger.warning("cache_bytes_max leaves nothing of memory_bytes_max: lower it")
    if MEMORY_BYTES_MIN <= share_bytes < TIGHT_MEMORY_BYTES:  # less has a note already
        logger.warning("memory_bytes_max leaves an idle process close to its memory alarm: give it more")


def _warn_of_disk_reserve(config: Config) -> None:
    """It is no error, since the node may get its volume later."""
    with suppress(OSError):
        if (
            total_bytes := shutil.disk_usage(_nearest_folder(config.data)).total
        ) <= config.disk_free_bytes_min:
            logger.warning(
                "disk_free_bytes_min is more than the %d MiB of the disk of %s, so publishers would be blocked",
                total_bytes >> 20,
                config.data,
            )


def _nearest_folder(data: Path) -> Path:
    return next(each for each in (data, *data.absolute().parents) if os.access(each, os.F_OK))


def _warn_of_provider_ca(config: Config) -> None:
    """A node reads it only when it asks the provider."""
    if config.oauth_ca_file is not None:
        try:
            client_tls_context(config.oauth_ca_file)
        except ProviderError as error:
            logger.warning("%s, so the node cannot ask the provider", error)


def _warn_if_not_writable(data: Path) -> None:
    """It is no error, since the node may run as another user, or get its volume later."""
    nearest = _nearest_folder(data)
    if not os.access(nearest, os.W_OK | os.X_OK):
        logger.warning("data directory %s: a start fails unless its user may write to %s", data, nearest)


def _listeners(config: Config) -> Iterator[tuple[str, Address]]:
    yield from all_listeners(config)
    if needs_supervisor(config):
        numbers = process_numbers(config)
        check_shares(config, numbers[-1])
        for number in numbers:
            yield f"cluster (process {number})", address_of(config, config.cluster, number)
    elif config.cluster_secret:  # without one, the port stays closed
        yield "cluster", config.cluster


def _check_definitions(config: Config, file: DefinitionsFile) -> None:
    """A start goes on without a file that it cannot import, so all of this is a warning."""
    vhosts, users = {"/", config.default_vhost}, {config.default_user}
    if not _founds_cluster(config):
        for kind, known in (("vhost", vhosts), ("user", users)):
            for name in sorted(named_elsewhere(file.definitions, kind) - known):
                logger.warning(
                    "definitions: %s is imported only if the cluster has the %s %r", file.path, kind, name
                )
                known.add(name)
    try:
        plan = asyncio.run(rehearse_import(file.definitions, vhosts=vhosts, users=users))
    except InvalidDefinitions as error:
        logger.warning("definitions: a node starts without %s, which it cannot import: %s", file.path, error)
        return
    for label, remarks in (("left out", plan.left_out), ("no effect", plan.no_effect)):
        for remark in remarks:
            logger.warning("definitions: %s: %s: %s", label, remark.subject, remark.reason)
