"""The outcome of an import: what its policies do to queues, and where queues would not act as on RabbitMQ."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from node.broker.argument_tables import encode_table, intern_table
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import (
    DEDUPLICATION_ARGUMENT,
    OLD_QUEUE_VERSION,
    UNLIMITED_RETURNS,
    parse_boolean,
)
from node.links.federation.upstreams import UPSTREAM_SET
from node.management.consequences import (
    Consequence,
    Effect,
    federation_end_text,
)
from node.management.definitions.field_tables import exact_table
from node.management.definitions.files import BEFORE_1_1_FIELD, ONLINE_ARGUMENTS_FIELD
from node.management.definitions.plan import ImportPlan, ImportStep
from node.management.definitions.policies import (
    OPERATOR_POLICY,
    ParameterSection,
    PolicySection,
    policy_arguments,
)
from node.management.definitions.rabbitmq_policies import (
    APPLY_TO_BY_KIND,
    DEFAULT_DELIVERY_LIMIT,
    NACK_LIMIT_WARNING,
    Release,
    quorum_compat_arguments,
    release_of,
    skipped_kinds,
)
from node.management.definitions.section import Entity
from node.management.definitions.topology import BindingSection, ExchangeSection, QueueSection
from node.management.effects.outcome import Outcome, find_outcome
from node.management.effects.proposal import ProposedChanges
from node.management.stats.cluster import ClusterStats
from node.management.view.node import NodeView
from node.system.cooperative import yield_if_due


async def outcome_of_import(
    view: NodeView, stats: ClusterStats | None, plan: ImportPlan, header: Mapping[str, Any]
) -> Outcome:
    """`header`: the fields of the file that describe its source. Without a product, it may be meant for RabbitMQ."""
    product, release = header.get("product_name"), release_of(header.get("rabbitmq_version"))
    has_source = not {"rabbit_version", "rabbitmq_version", "product_name"}.isdisjoint(header)
    are_nacks_free = product != "Warren" and UNLIMITED_RETURNS in quorum_compat_arguments(
        header.get("rabbitmq_version")
    )
    proposal, found, quorum_queues = ProposedChanges(), list[Consequence](), Counter[str]()
    for step in plan.steps:
        entity = step.entity
        if (policy := _policy_of(step)) is not None:
            is_operator = policy is not entity
            proposal.set_policy(
                entity["vhost"], entity["name"], **policy_arguments(policy), is_operator=is_operator
            )
            if not has_source:
                found += _skipped_policy_warnings(entity, policy, release, is_operator=is_operator)
        elif isinstance(step.section, ParameterSection) and entity["component"] == UPSTREAM_SET:
            found += _lost_upstreams(step)
        elif isinstance(step.section, QueueSection) and entity["arguments"].get("x-queue-type") == "quorum":
            quorum_queues[entity["vhost"]] += 1
            if product not in (None, "Warren") and parse_boolean(
                entity["arguments"].get(DEDUPLICATION_ARGUMENT)
            ):
                text = (
                    f"{DEDUPLICATION_ARGUMENT} has no effect on RabbitMQ's quorum queues, but drops "
                    "duplicates on Warren"
                )
                found.append(
                    Consequence("queue", entity["vhost"], entity["name"], Effect.UNLIKE_RABBITMQ, text)
                )
        if are_nacks_free:
            found += _nack_limit_warnings(step)
        await yield_if_due()
    if product not in (None, "Warren") and release >= (4, 0):
        found += [
            _quorum_defaults_warning(vhost, count, are_nacks_free=are_nacks_free)
            for vhost, count in quorum_queues.items()
        ]
    await _add_new_queues(plan, proposal)
    routing = (QueueSection, ExchangeSection, BindingSection)
    proposal.may_add_routes = any(
        isinstance(step.section, routing) and step.before is None for step in plan.steps
    )
    outcome = await find_outcome(view, stats, proposal)
    outcome.warnings += found
    return outcome


async def _add_new_queues(plan: ImportPlan, proposal: ProposedChanges) -> None:
    """An older policy may hide one of the file from the queue that comes with it."""
    for step in plan.steps if proposal.policies else ():
        entity = step.entity
        if isinstance(step.section, QueueSection) and entity["vhost"] in proposal.policies:
            record = QueueRecord(
                0, entity["vhost"], entity["name"], 0, entity["durable"], entity["auto_delete"],
                intern_table(encode_table(exact_table(entity, "arguments"))),
            )  # fmt: skip
            if BEFORE_1_1_FIELD in entity:
                record = replace(record, declared_in=OLD_QUEUE_VERSION)
            proposal.new_queues.setdefault(record.vhost, []).append(record)
        await yield_if_due()


def _policy_of(step: ImportStep) -> Entity | None:
    if isinstance(step.section, ParameterSection) and step.entity["component"] == OPERATOR_POLICY:
        return dict(step.entity["value"])
    return step.entity if isinstance(step.section, PolicySection) else None


def _skipped_policy_warnings(
    entity: Entity, policy: Entity, release: Release, *, is_operator: bool
) -> Iterator[Consequence]:
    """For a file that somebody has written, and may have meant for either broker. An export is narrowed instead."""
    title = "operator policy" if is_operator else "policy"
    for kind, keys in skipped_kinds(policy["apply-to"], policy["definition"], release).items():
        text = (
            f"RabbitMQ skips it for {APPLY_TO_BY_KIND[kind]}, which lack {', '.join(keys)}, "
            "but Warren applies it to them: "
            "to keep them out, narrow its apply-to"
        )
        yield Consequence(title, entity["vhost"], entity["name"], Effect.UNLIKE_RABBITMQ, text)


def _nack_limit_warnings(step: ImportStep) -> Iterator[Consequence]:
    entity = step.entity
    if (policy := _policy_of(step)) is not None:
        kind = "policy" if policy is entity else "operator policy"
        settings = {f"x-{key}": value for key, value in policy["definition"].items()}
    elif isinstance(step.section, QueueSection) and entity["arguments"].get("x-queue-type") == "quorum":
        kind, settings = "queue", entity["arguments"] | entity.get(ONLINE_ARGUMENTS_FIELD, {})
    else:
        return
    limit = settings.get("x-delivery-limit")
    if isinstance(limit, int) and limit >= 0 and UNLIMITED_RETURNS not in settings:
        text = (
            NACK_LIMIT_WARNING
            if policy
            else f"basic.nack counts towards its limit: set {UNLIMITED_RETURNS} after the upgrade"
        )
        yield Consequence(kind, entity["vhost"], entity["name"], Effect.UNLIKE_RABBITMQ, text)


def _quorum_defaults_warning(vhost: str, count: int, *, are_nacks_free: bool) -> Consequence:
    text = (
        f"on RabbitMQ 4 its quorum queues ({count:,}) have priorities, and by default "
        f"delivery-limit {DEFAULT_DELIVERY_LIMIT}; "
        "on Warren they have neither without quorum-priorities and delivery-limit"
    )
    if are_nacks_free:
        text += f"; the queues that this import creates get quorum-priorities; {NACK_LIMIT_WARNING}"
    return Consequence("vhost", vhost, vhost, Effect.UNLIKE_RABBITMQ, text)


def _lost_upstreams(step: ImportStep) -> Iterator[Consequence]:
    old, new = [_upstreams(each["value"]) for each in (step.before or step.entity, step.entity)]
    if lost := sorted(old - new):
        text = federation_end_text(lost)
        yield Consequence(
            "upstream set", step.entity["vhost"], step.entity["name"], Effect.ENDS_FEDERATION, text
        )


def _upstreams(members: object) -> set[str]:
    listed = members if isinstance(members, list) else []
    return {str(each.get("upstream")) for each in listed if isinstance(each, dict)}
