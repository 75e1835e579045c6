"""The definitions of the cluster that a node belongs to: written, and compared with others."""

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
from node.management.definitions.exporting import refused_by_rabbitmq
from node.management.definitions.normalize import unnest, with_owner
from node.management.definitions.passwords import OWN, with_hashes
from node.management.definitions.plan import ImportPlan, make_plan
from node.management.definitions.policies import GlobalParameterSection, ParameterSection, PolicySection
from node.management.definitions.section import Entity, Section
from node.management.definitions.topology import BindingSection, ExchangeSection, QueueSection
from node.protocols.amqp091.connection import AmqpOptions
from node.system.cooperative import map_cooperatively

PRODUCT = "Warren"
FOR_RABBITMQ = "RabbitMQ cannot check passwords that were set in Warren. After an import there, set those of"


class Definitions:
    """Args: core: of this node."""

    def __init__(self, core: NodeCore) -> None:
        self._core = core
        # In the order in which things need each other. Policies go before queues, so that no queue changes again. The
        # limits of vhosts stand among the parameters: the last, so that they do not keep out what the file holds.
        self._sections: list[Section] = [
            VhostSection(),
            UserSection(),
            PermissionSection(),
            TopicPermissionSection(),
            PolicySection(),
            ExchangeSection(),
            QueueSection(core.place),
            BindingSection(),
            ParameterSection(),
            GlobalParameterSection(),
        ]

    async def export(self, vhost: str | None = None) -> dict[str, Any]:
        """All there is, for RabbitMQ too.

        A list is an iterator, because it can be long. None in it stands for something that is not part of it.

        Args:
            vhost: only what is in it, without its name.
        """
        version = AmqpOptions().version
        found: dict[str, Any] = {"rabbit_version": version, "rabbitmq_version": version}
        if vhost is None:
            found |= {"product_name": PRODUCT, "product_version": node.__version__}
        for section in self._sections:
            if vhost is None or section.is_in_vhost:
                found[section.name] = self._things(section, vhost)
        notes = await map_cooperatively(str, refused_by_rabbitmq(self._core.metadata, vhost))
        if vhost is None:
            users = found[UserSection.name] = await map_cooperatively(
                lambda user: user, found[UserSection.name]
            )
            without = [user["name"] for user in users if OWN in user and not user["password_hash"]]
            if without:
                notes.append(f"{FOR_RABBITMQ} {', '.join(without)}")
        return found | {"notes": notes} if notes else found

    def _things(self, section: Section, vhost: str | None) -> Iterator[Entity | None]:
        for thing in section.present(self._core.metadata):
            yield section.written(thing) if vhost is None or thing.pop("vhost") == vhost else None

    async def plan(
        self, wanted: Mapping[str, Any], vhost: str | None = None, owner: str | None = None
    ) -> ImportPlan:
        """What an import would change. Raises WrongDefinitions.

        Args:
            vhost: see `make_plan`.
            owner: the user who gets all permissions in new vhosts, as in RabbitMQ. An export of Warren comes back
                exactly as it was, so it gives none.
        """
        metadata, wanted = self._core.metadata, unnest(wanted, vhost)
        if vhost is None:
            if owner is not None and wanted.get("product_name") != PRODUCT:
                wanted = with_owner(wanted, owner, set(metadata.vhosts.names()))
            wanted = {**wanted, UserSection.name: await with_hashes(metadata, wanted.get(UserSection.name))}
        return await make_plan(metadata, self._sections, wanted, vhost)
