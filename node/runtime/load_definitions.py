"""Imports the file or folder that the setting `definitions` names, before a node accepts clients.

The cluster keeps the checksum of what was imported last. So a file is imported once, by one of the nodes, and what
people change after that stays as it is until the file changes, too.
"""

import asyncio
import hashlib
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from cluster.replication.version import FLOOR
from node.broker.events import INTERNAL_USER
from node.broker.metadata import changes
from node.broker.version import Behaviour
from node.config.input_files import DEFINITIONS, read_bytes
from node.config.settings import ConfigError
from node.config.textfile import TextError
from node.core import NodeCore
from node.errors import PreconditionFailed
from node.management.administration import Administration
from node.management.definitions.definitions import Definitions
from node.management.definitions.files import merge, parse_definitions
from node.management.definitions.importer import run_import
from node.management.definitions.plan import ImportPlan
from node.management.definitions.policies import LOADED_CHECKSUM_PARAMETER
from node.management.definitions.section import InvalidDefinitions
from node.management.interfaces import Caller, UnansweredError
from node.management.view.node import NodeView
from node.system.cooperative import clear_cooperatively

POLL_S = 0.2
"""Between two attempts while the import has to wait for other nodes."""

logger = logging.getLogger(__name__)


class DefinitionsFile(NamedTuple):
    """A file that was read, or all files of a folder. The checksum is of the raw bytes."""

    path: Path
    checksum: str
    definitions: dict[str, Any]

    @property
    def users(self) -> frozenset[str]:
        users = self.definitions.get("users")
        names = (
            [user.get("name") for user in users if isinstance(user, dict)] if isinstance(users, list) else []
        )
        return frozenset(name for name in names if isinstance(name, str))


def read_definitions(path: Path) -> DefinitionsFile:
    """Read a file of definitions, or a folder of them. Raises ConfigError if a file cannot be read, or holds none."""
    try:
        if not path.is_dir():
            return _read_file(path)
        files = [_read_file(file) for file in _files_in(path)]
    except TextError as error:
        raise ConfigError(f"definitions: {error}") from None
    except OSError as error:
        raise ConfigError(f"definitions: cannot read {path}: {error.strerror or error}") from None
    checksum = hashlib.sha256("".join(file.checksum for file in files).encode()).hexdigest()
    return DefinitionsFile(path, checksum, merge(file.definitions for file in files))


def _files_in(folder: Path) -> list[Path]:
    """By name. Hidden entries belong to editors and to Kubernetes, which has a second copy of each file in them."""
    files = []
    for entry in sorted(folder.iterdir()):
        if entry.name.startswith("."):
            continue
        if entry.is_dir():
            logger.warning("definitions: %s is not read, because it is a folder inside the folder", entry)
        else:
            files.append(entry)
    if not files:
        logger.warning("definitions: %s is a folder without files, so nothing is imported", folder)
    return files


def _read_file(path: Path) -> DefinitionsFile:
    raw = read_bytes(path, DEFINITIONS)
    if not raw:  # RabbitMQ starts with such a placeholder
        logger.warning("definitions: %s is empty", path)
    definitions = parse_definitions(raw, str(path)) if raw else {}
    return DefinitionsFile(path, hashlib.sha256(raw).hexdigest(), definitions)


async def begin_load(
    core: NodeCore, administration: Administration, file: DefinitionsFile, stop: asyncio.Event
) -> asyncio.Task[None]:
    """Start `load`, and return its task when clients may connect: they must find its definitions.

    If the import has to wait for other nodes, clients do not wait with it. Else a rolling upgrade could never proceed.
    """
    postponed = asyncio.Event()
    loading = asyncio.create_task(load(core, administration, file, postponed.set))
    if not _is_imported(core, file):
        others = [asyncio.create_task(event.wait()) for event in (postponed, stop)]
        await asyncio.wait([loading, *others], return_when=asyncio.FIRST_COMPLETED)
        for other in others:
            other.cancel()
    return loading


async def load(
    core: NodeCore,
    administration: Administration,
    file: DefinitionsFile,
    on_postponed: Callable[[], None] = lambda: None,
) -> None:
    """Import the file as soon as all nodes know its content and a majority answers, unless it was imported before."""
    reported, version = "", Behaviour(FLOOR)
    while True:
        try:
            await administration.require(version)
            if (plan := await _plan(core, administration, file)) is not None:
                version = await plan.version()  # so the file is not planned again and again during an upgrade
                await administration.require(version)
                await _import(core, administration, file, plan)
        except PreconditionFailed:
            awaited = "all nodes to be up, and to run this release"
            if core.host.upgrade.holders():
                awaited = "the end of the upgrade, which is held open"
        except UnansweredError:
            awaited = "a majority of the nodes"
        except Exception:
            logger.exception("definitions: %s is not imported", file.path)
            break
        else:
            break
        if awaited != reported:
            logger.warning("definitions: %s waits for %s", file.path, awaited)
            reported = awaited
        on_postponed()
        await asyncio.sleep(POLL_S)
    for name, entities in file.definitions.items():
        if name != "users" and isinstance(entities, list):  # the node keeps `file` for as long as it runs
            await clear_cooperatively(entities)


def _is_imported(core: NodeCore, file: DefinitionsFile) -> bool:
    loaded = core.metadata.parameters.get("", "", LOADED_CHECKSUM_PARAMETER)
    return loaded is not None and loaded.value == file.checksum


async def _plan(core: NodeCore, administration: Administration, file: DefinitionsFile) -> ImportPlan | None:
    """None: nothing is to be imported, and the log says why."""
    await administration.catch_up()
    if _is_imported(core, file):
        logger.info("definitions: %s was imported before", file.path)
        return None
    # Copies, because an attempt that loses its quorum is repeated.
    sections = {
        name: each.copy() if isinstance(each, list) else each for name, each in file.definitions.items()
    }
    try:
        return await Definitions(NodeView(core), core.place).plan(sections)
    except InvalidDefinitions as error:
        logger.error("definitions: %s is not imported: %s", file.path, error)  # noqa: TRY400 - the text says it all
        return None


async def _import(
    core: NodeCore, administration: Administration, file: DefinitionsFile, plan: ImportPlan
) -> None:
    caller = Caller(INTERNAL_USER, ())
    text = f"definitions: {len(plan.steps)} objects of {file.path}"
    await run_import(plan, administration, core.metadata, caller, text=text)
    await administration.change(
        caller,
        "definitions: imported",
        lambda request_id: changes.set_parameter(
            request_id, "", "", LOADED_CHECKSUM_PARAMETER, file.checksum
        ),
    )
