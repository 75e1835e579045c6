"""The entry point: exports a cluster's definitions, and plans their import."""

from collections.abc import Iterator, Mapping
from typing import Any

import node
from node.core import NodeCore
from node.management.definitions.accounts import (
    PermissionSection,
    TopicPermissionSection,
    UserSection,
    VhostSection,
)
from node.management.definitions.export_notes import ignored_by_rabbitmq, refused_by_rabbitmq
from node.management.definitions.normalize import unnest, with_owner
from node.management.definitions.passwords import WARREN_HASH, with_hashes
from node.management.definitions.plan import ImportPlan, make_plan
from node.management.definitions.policies import GlobalParameterSection, ParameterSection, PolicySection
from node.management.definitions.section import Entity, Section
from node.management.definitions.topology import BindingSection, ExchangeSection, QueueSection
from node.management.definitions.warnings import find_warnings
from node.management.interfaces import Caller
from node.management.links import LinkChanges
from node.management.stats.cluster import ClusterStats
from node.system.cooperative import map_cooperatively

PRODUCT = "Warren"
FOR_RABBITMQ = "RabbitMQ cannot check passwords that were set in Warren. After an import there, set those of"


class Definitions:
    """`caller` becomes the creator of imported links; None: they come from the node's own file."""

    def __init__(self, core: NodeCore, caller: Caller | None = None, *, pauses_links: bool = False) -> None:
        self._core = core
        # In dependency order. Policies precede queues, so that a new queue is not reconfigured at once. Parameters
        # come last: they include the vhost limits, which must not block the file's own queues.
        self._sections: list[Section] = [
            VhostSection(),
            UserSection(),
            PermissionSection(),
            TopicPermissionSection(),
            PolicySection(),
            ExchangeSection(),
            QueueSection(core.place),
            BindingSection(),
            ParameterSection(LinkChanges(core, caller), pauses_links=pauses_links),
            GlobalParameterSection(),
        ]

    async def export(self, vhost: str | None = None) -> dict[str, Any]:
        """The definitions, in a form that RabbitMQ imports too. With `vhost`, only that one, and without its name.

        A list is an iterator, because it can be long. It yields None for each entity that is filtered out.
        """
        version = node.RABBITMQ_VERSION
        exported: dict[str, Any] = {"rabbit_version": version, "rabbitmq_version": version}
        if vhost is None:
            exported |= {"product_name": PRODUCT, "product_version": node.__version__}
        for section in self._sections:
            if vhost is None or section.is_in_vhost:
                exported[section.name] = self._entities(section, vhost)
        notes = await map_cooperatively(str, refused_by_rabbitmq(self._core.metadata, vhost))
        notes += await ignored_by_rabbitmq(self._core.metadata, vhost)
        if vhost is None:
            users = exported[UserSection.name] = await map_cooperatively(
                lambda user: user, exported[UserSection.name]
            )
            unportable = [user["name"] for user in users if WARREN_HASH in user and not user["password_hash"]]
            if unportable:
                notes.append(f"{FOR_RABBITMQ} {', '.join(unportable)}")
        return exported | {"notes": notes} if notes else exported

    def _entities(self, section: Section, vhost: str | None) -> Iterator[Entity | None]:
        for entity in section.existing(self._core.metadata):
            yield section.to_json(entity) if vhost is None or entity.pop("vhost") == vhost else None

    async def plan(
        self,
        definitions: Mapping[str, Any],
        vhost: str | None = None,
        owner: str | None = None,
        stats: ClusterStats | None = None,
    ) -> ImportPlan:
        """What an import would change. Raises InvalidDefinitions.

        Args:
            vhost: see `make_plan`.
            owner: the user who gets all permissions in new vhosts, as in RabbitMQ. An export of Warren comes back
                exactly as it was, so it gives none.
            stats: see `find_consequences`.
        """
        metadata, definitions = self._core.metadata, unnest(definitions, vhost)
        if vhost is None:
            if owner is not None and definitions.get("product_name") != PRODUCT:
                definitions = with_owner(definitions, owner, set(metadata.vhosts.names()))
            definitions = {
                **definitions,
                UserSection.name: await with_hashes(metadata, definitions.get(UserSection.name)),
            }
        plan = await make_plan(metadata, self._sections, definitions, vhost)
        plan.warnings.extend(await find_warnings(self._core, stats, plan, definitions))
        return plan
