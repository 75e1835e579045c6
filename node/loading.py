"""Imports the file that the setting `definitions` names, when a node has started.

The cluster keeps the checksum of the file that was imported last. So a file is imported once, by one of the nodes, and
what people change after that stays as it is until the file changes, too.
"""

import asyncio
import hashlib
import json
import logging
from pathlib import Path
from typing import Any, NamedTuple

from cluster.types import METADATA_GROUP
from node.admin.ports import Caller, UnansweredError
from node.administration import Administration
from node.broker.topology import changes
from node.broker.version import Behaviour
from node.config import ConfigError
from node.core import NodeCore
from node.definitions.definitions import Definitions
from node.definitions.importing import carry_out
from node.definitions.section import WrongDefinitions
from node.definitions.settings import LOADED
from node.limits import JSON_DEPTH_MAX
from node.wire.extent import is_deeper

LOOK_S = 0.2
"""Between two looks whether all nodes run this release."""

logger = logging.getLogger(__name__)


class DefinitionsFile(NamedTuple):
    """A file that was read. Args: checksum: of its octets."""

    path: Path
    checksum: str
    definitions: dict[str, Any]


def read_definitions(path: Path) -> DefinitionsFile:
    """Read a file of definitions. Raises ConfigError if it cannot be read, or holds none."""
    try:
        raw = path.read_bytes()
        definitions = json.loads(raw)
    except OSError as error:
        raise ConfigError(f"definitions: cannot read {path}: {error.strerror or error}") from None
    except (ValueError, RecursionError) as error:
        raise ConfigError(f"definitions: {path} is not JSON: {error}") from None
    if not isinstance(definitions, dict):
        raise ConfigError(f"definitions: {path} is not a JSON object")
    if is_deeper(definitions, JSON_DEPTH_MAX):
        raise ConfigError(f"definitions: {path} is nested deeper than {JSON_DEPTH_MAX} levels")
    return DefinitionsFile(path, hashlib.sha256(raw).hexdigest(), definitions)


async def load(core: NodeCore, administration: Administration, file: DefinitionsFile) -> None:
    """Import the file as soon as all nodes run this release and a majority answers, unless it was imported before."""
    groups = (METADATA_GROUP, *core.shards)
    while True:
        try:
            if all(core.has_version(group, Behaviour.WEIGHED) for group in groups):
                await _load(core, administration, file)
                return
        except UnansweredError:
            logger.warning("definitions: %s waits for a majority of the nodes", file.path)
        except Exception:
            logger.exception("definitions: %s is not imported", file.path)
            return
        await asyncio.sleep(LOOK_S)


async def _load(core: NodeCore, administration: Administration, file: DefinitionsFile) -> None:
    await administration.catch_up()
    loaded = core.topology.parameter("", "", LOADED)
    if loaded is not None and loaded.value == file.checksum:
        logger.info("definitions: %s was imported before", file.path)
        return
    try:
        plan = await Definitions(core).plan(file.definitions)
    except WrongDefinitions as error:
        logger.error("definitions: %s is not imported: %s", file.path, error)  # noqa: TRY400 - the text says it all
        return
    caller = Caller(str(file.path), ())
    text = f"definitions: {len(plan.steps)} things"
    await carry_out(plan, lambda wanted: administration.change_all(caller, text, wanted))
    await administration.change(
        caller,
        "definitions: imported",
        lambda ticket: changes.set_parameter(ticket, "", "", LOADED, file.checksum),
    )
