"""The entry point: exports a cluster's definitions, and plans their import."""

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Any, Final

import node
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.parameter import DELETE_PROTECTION_KEY, protection_parameter_name
from node.broker.queue_arguments import DORMANT_IN_OLD_QUEUES, implies_unlimited_returns
from node.management.consequences import Consequence, Effect
from node.management.definitions.accounts import (
    PermissionSection,
    TopicPermissionSection,
    UserSection,
    VhostSection,
)
from node.management.definitions.copies import VhostCopy
from node.management.definitions.export_notes import ignored_by_rabbitmq, refused_by_rabbitmq
from node.management.definitions.files import (
    BEFORE_1_1_FIELD,
    ONLINE_ARGUMENTS_FIELD,
    ORIGINAL_VHOST_FIELD,
    PAUSED_FIELD,
)
from node.management.definitions.narrowing import PolicyNarrower
from node.management.definitions.passwords import WARREN_HASH_FIELD, with_hashes
from node.management.definitions.paused_queues import find_paused_queues
from node.management.definitions.plan import ImportPlan, make_plan
from node.management.definitions.policies import (
    LIMITS_COMPONENT,
    GlobalParameterSection,
    ParameterSection,
    PolicySection,
)
from node.management.definitions.rabbitmq_policies import Release, quorum_compat_arguments, release_of
from node.management.definitions.section import Entity, Section
from node.management.definitions.topology import BindingSection, ExchangeSection, QueueSection
from node.management.definitions.warnings import outcome_of_import
from node.management.interfaces import Caller
from node.management.links import LinkChanges
from node.management.stats.cluster import ClusterStats
from node.management.view.node import NodeView
from node.session.access.waiting_routes import check_imported_topic_exchange
from node.system.cooperative import drain, map_cooperatively, yield_if_due

FOREIGN_HASHES_TEXT = (
    "RabbitMQ cannot check passwords that were set in Warren. After an import there, set those of"
)

PRODUCT: Final = "Warren"


class Definitions:
    """`caller` becomes the creator of imported links; None: they come from the node's own file."""

    def __init__(
        self,
        view: NodeView,
        place: Callable[..., int],
        caller: Caller | None = None,
        *,
        pauses_links: bool = False,
    ) -> None:
        self._view = view
        check_exchange = partial(check_imported_topic_exchange, view)
        self._sections = make_sections(
            check_exchange,
            place,
            LinkChanges(view, caller),
            pauses_links=pauses_links,
            may_rename=caller is None,
        )

    async def export(self, stats: ClusterStats, vhost: str | None = None) -> dict[str, Any]:
        """The definitions, in a form that RabbitMQ imports too. With `vhost`, only that one, whose entities lack it.

        A list is an iterator, because it can be long. It yields None for each entity that is filtered out.
        """
        version = node.RABBITMQ_VERSION
        exported: dict[str, Any] = {"rabbit_version": version, "rabbitmq_version": version}
        if vhost is None:
            exported |= {"product_name": PRODUCT, "product_version": node.__version__}
        else:
            exported[ORIGINAL_VHOST_FIELD] = vhost
        paused_queues, notes = await find_paused_queues(stats, vhost)
        for section in self._sections:
            if vhost is None or section.is_in_vhost:
                exported[section.name] = self._entities(section, vhost, paused_queues)
        notes += await map_cooperatively(str, refused_by_rabbitmq(self._view.metadata, vhost))
        notes += await ignored_by_rabbitmq(self._view.metadata, vhost)
        if vhost is None:
            users = exported[UserSection.name] = await map_cooperatively(
                lambda user: user, exported[UserSection.name]
            )
            unportable = [
                user["name"] for user in users if WARREN_HASH_FIELD in user and not user["password_hash"]
            ]
            if unportable:
                notes.append(f"{FOREIGN_HASHES_TEXT} {', '.join(unportable)}")
        return exported | {"notes": notes} if notes else exported

    def _entities(
        self, section: Section, vhost: str | None, paused_queues: Collection[tuple[str, str]]
    ) -> Iterator[Entity | None]:
        for entity in section.exported(self._view.metadata, vhost):
            if entity is not None and self._is_paused(section, entity, paused_queues):
                entity[PAUSED_FIELD] = True
            if entity is not None and vhost is not None:
                del entity["vhost"]
            yield entity and section.to_json(entity)

    def _is_paused(
        self, section: Section, entity: Entity, paused_queues: Collection[tuple[str, str]]
    ) -> bool:
        if isinstance(section, ParameterSection):
            record = self._view.metadata.links.get(entity["vhost"], entity["component"], entity["name"])
            return record is not None and record.is_paused
        return isinstance(section, QueueSection) and (entity["vhost"], entity["name"]) in paused_queues

    async def plan(
        self,
        definitions: Mapping[str, Any],
        vhost: str | None = None,
        owner: str | None = None,
        stats: ClusterStats | None = None,
    ) -> ImportPlan:
        """What an import would change. It may empty the lists of `definitions`. Raises InvalidDefinitions.

        Args:
            vhost: see `make_plan`.
            owner: the user who gets all permissions in new vhosts, as in RabbitMQ. An export of Warren comes back
                exactly as it was, so it gives none.
            stats: see `find_consequences`.
        """
        metadata, definitions = self._view.metadata, unnest(definitions, vhost)
        if vhost is None:
            if owner is not None and definitions.get("product_name") != PRODUCT:
                definitions = with_owner_permissions(definitions, owner, set(metadata.vhosts.names()))
            definitions = {
                **definitions,
                UserSection.name: await with_hashes(metadata, definitions.get(UserSection.name)),
            }
        await keep_rules_of_source(metadata, definitions, vhost)
        narrowings = await narrow_policies_of_rabbitmq(definitions, vhost)
        copy = None if vhost is None else VhostCopy(metadata, definitions, vhost)
        if copy is not None:
            await copy.adapt()
        plan = await make_plan(metadata, self._sections, definitions, vhost)
        plan.outcome = await outcome_of_import(self._view, stats, plan, definitions)
        plan.outcome.warnings[:0] = narrowings
        if copy is not None:
            await copy.explain(plan)
        return plan


def make_sections(
    check_topic_exchange: Callable[[str, str], None],
    place: Callable[..., int],
    links: LinkChanges,
    *,
    pauses_links: bool,
    may_rename: bool,
) -> list[Section]:
    """In dependency order.

    Policies precede queues, so that a new queue is not reconfigured at once. Parameters come last: they include the
    vhost limits, which must not block the file's own queues.
    """
    return [
        VhostSection(),
        UserSection(),
        PermissionSection(),
        TopicPermissionSection(),
        PolicySection(),
        ExchangeSection(check_topic_exchange),
        QueueSection(place),
        BindingSection(),
        ParameterSection(links, pauses_links=pauses_links),
        GlobalParameterSection(may_rename=may_rename),
    ]


def unnest(definitions: Mapping[str, Any], vhost: str | None) -> dict[str, Any]:
    """Move what RabbitMQ nests in other entities, or only implies, into its own section.

    Malformed parts stay, for the plan to reject.
    """
    result = dict(definitions)
    limited = [
        each.get("vhost")
        for each in _entities(result, "parameters")
        if each.get("component") == LIMITS_COMPONENT
    ]
    if vhost is not None:
        if limited:
            result.pop("limits", None)  # an export repeats the parameter here
        return result
    permissions, protections = [], []
    for user in _entities(result, "users"):
        if isinstance(user.get("permissions"), dict):
            for name, patterns in user.pop("permissions").items():
                given = patterns if isinstance(patterns, dict) else {}
                permissions.append(given | {"user": user.get("name"), "vhost": name})
    with_limits = {name for name in limited if isinstance(name, str)}
    for each in _entities(result, "vhosts"):
        name, metadata = each.get("name"), each.get("metadata")
        if isinstance(name, str) and name in with_limits:
            each.pop("limits", None)
        if isinstance(metadata, dict) and metadata.get(DELETE_PROTECTION_KEY) is True:
            protections.append({"name": protection_parameter_name(name), "value": True})
    _prepend(result, "permissions", permissions)
    _prepend(result, "global_parameters", protections)
    return result


def with_owner_permissions(
    definitions: Mapping[str, Any], user: str, vhosts: Collection[str]
) -> dict[str, Any]:
    """Give the importing user all permissions in each vhost that is not among `vhosts`, unless the file has others."""
    result = dict(definitions)
    given = {str(each.get("vhost")) for each in _entities(result, "permissions") if each.get("user") == user}
    names = [each["name"] for each in _entities(result, "vhosts") if isinstance(each.get("name"), str)]
    patterns = dict.fromkeys(("configure", "write", "read"), ".*")
    new = [name for name in dict.fromkeys(names) if name not in vhosts and name not in given]
    _prepend(result, "permissions", [{"user": user, "vhost": name, **patterns} for name in new])
    return result


def _entities(definitions: dict[str, Any], section: str) -> list[Entity]:
    """Replace the objects of a section by copies, and return these for mutation."""
    entities = definitions.get(section)
    if not isinstance(entities, list):
        return []
    definitions[section] = entities = [dict(each) if isinstance(each, dict) else each for each in entities]
    return [each for each in entities if isinstance(each, dict)]


def _prepend(definitions: dict[str, Any], section: str, first: list[Entity]) -> None:
    entities = definitions.get(section) or []
    if isinstance(entities, list):
        definitions[section] = first + entities


async def keep_rules_of_source(
    metadata: MetadataMachine, definitions: Mapping[str, Any], vhost: str | None
) -> None:
    """Makes the queues of an import act as they did in the broker and the release that exported them.

    Changes the list of queues in place. Malformed parts stay, for the plan to reject.
    """
    queues, policies = definitions.get("queues"), definitions.get("policies")
    if not isinstance(queues, list):
        return
    if definitions.get("product_name") != PRODUCT:
        if rules := quorum_compat_arguments(definitions.get("rabbitmq_version")):
            queues[:] = await map_cooperatively(
                partial(_with_quorum_arguments, metadata, vhost, rules), queues
            )
    elif str(definitions.get("product_version")).startswith(("0.", "1.0.")):
        is_implied = isinstance(policies, list) and any(
            await map_cooperatively(_has_unlimited_returns, policies)
        )
        queues[:] = await map_cooperatively(partial(_as_before_1_1, is_implied=is_implied), queues)


async def narrow_policies_of_rabbitmq(definitions: dict[str, Any], vhost: str | None) -> list[Consequence]:
    """Keeps the policies of a RabbitMQ export from the queues that skipped them there. Says which it changed.

    Replaces the lists of policies and parameters. Malformed parts stay, for the plan to reject.
    """
    release, policies = _exporting_release(definitions, vhost), definitions.get(PolicySection.name)
    if release is None:
        return []
    narrower = PolicyNarrower(policies if isinstance(policies, list) else (), release)
    notes = []
    for section, title in ((PolicySection.name, "policy"), (ParameterSection.name, "operator policy")):
        if not isinstance(given := definitions.get(section), list):
            continue
        definitions[section] = entities = []
        for entity in drain(given):
            if (narrowed := narrower.narrow(entity)) is None:
                entities.append(entity)
            else:
                entities += narrowed.entities
                names = vhost or str(entity.get("vhost")), str(entity.get("name"))
                notes.append(Consequence(title, *names, Effect.UNLIKE_RABBITMQ, narrowed.note))
            await yield_if_due()
    return notes


def _exporting_release(definitions: Mapping[str, Any], vhost: str | None) -> Release | None:
    """None: the file is no export of RabbitMQ.

    Some exports name no product. Of those of one vhost, only Warren's have `rabbitmq_version`.
    """
    product = definitions.get("product_name")
    is_warrens_vhost = product is None and vhost is not None and "rabbitmq_version" in definitions
    version = definitions.get("rabbitmq_version") or definitions.get("rabbit_version")
    if product == PRODUCT or is_warrens_vhost or not (version or product):
        return None
    return release_of(version)


def _with_quorum_arguments(
    metadata: MetadataMachine, vhost: str | None, rules: Mapping[str, Any], queue: Any
) -> Any:
    """As live arguments, which a client need not declare. A queue that is there already stays as it is."""
    arguments = _get_table(queue, "arguments")
    if arguments.get("x-queue-type") != "quorum" or ONLINE_ARGUMENTS_FIELD in queue:
        return queue
    if metadata.topology.queue(vhost or str(queue.get("vhost")), str(queue.get("name"))) is not None:
        return queue
    return queue | {
        ONLINE_ARGUMENTS_FIELD: {name: value for name, value in rules.items() if name not in arguments}
    }


def _has_unlimited_returns(policy: Any) -> bool:
    return implies_unlimited_returns(
        {f"x-{key}": value for key, value in _get_table(policy, "definition").items()}
    )


def _as_before_1_1(queue: Any, *, is_implied: bool) -> Any:
    """`is_implied`: a policy of the file would give new queues unlimited returns."""
    arguments = _get_table(queue, "arguments")
    matters = (
        is_implied or implies_unlimited_returns(arguments) or not DORMANT_IN_OLD_QUEUES.isdisjoint(arguments)
    )
    return {BEFORE_1_1_FIELD: True} | queue if matters and isinstance(queue, dict) else queue


def _get_table(entity: Any, key: str) -> dict[str, Any]:
    table = entity.get(key) if isinstance(entity, dict) else None
    return table if isinstance(table, dict) else {}
