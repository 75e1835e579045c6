"""Plans an import without a node, as into a new cluster, to find what is wrong with a file."""

from collections.abc import Mapping, Set
from typing import Any

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.parameter import ParameterKey
from node.management.definitions.definitions import make_sections, unnest
from node.management.definitions.passwords import with_hashes
from node.management.definitions.plan import ImportPlan, make_plan
from node.management.interfaces import Command
from node.management.links import LinkChanges


class _StoredLinks(LinkChanges):
    """The section has checked the value of a link before it asks for a command."""

    def __init__(self) -> None:
        pass

    def set(self, names: ParameterKey, value: Any, *, is_paused: bool = False) -> Command:  # noqa: ARG002 - none runs
        return self.store(names, value)

    def has_links(self, names: ParameterKey) -> bool:  # noqa: ARG002 - a new cluster has none
        return False


async def rehearse_import(definitions: Mapping[str, Any], *, vhosts: Set[str], users: Set[str]) -> ImportPlan:
    """The cluster has these `vhosts` and `users`. Raises InvalidDefinitions, and empties the lists of `definitions`."""
    metadata, sections = MetadataMachine(0), unnest(definitions, None)
    for name, given, fields in (("vhosts", vhosts, {}), ("users", users, {"password_hash": "", "tags": []})):
        if isinstance(own := sections.get(name) or [], list):
            sections[name] = [*({"name": each, **fields} for each in sorted(given)), *own]
    sections["users"] = await with_hashes(metadata, sections["users"])
    readers = make_sections(
        lambda *_: None, lambda *_: 0, _StoredLinks(), pauses_links=False, may_rename=True
    )
    return await make_plan(metadata, readers, sections)


def named_elsewhere(definitions: Mapping[str, Any], kind: str) -> set[str]:
    """The names of `kind`, "vhost" or "user", that the entities of a file use and the file does not define."""

    def values(entities: Any, key: str) -> set[str]:
        rows = [each for each in entities if isinstance(each, dict)] if isinstance(entities, list) else []
        return {row[key] for row in rows if isinstance(row.get(key), str)}

    used = {name for entities in definitions.values() for name in values(entities, kind)}
    return used - values(definitions.get(f"{kind}s"), "name")
