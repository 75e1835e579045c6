"""Federation as a kind of link: an upstream has a link for each exchange and queue whose policy selects it."""

from collections.abc import Iterator
from dataclasses import replace
from functools import cache, partial
from itertools import chain
from typing import Any, Final

from node.broker.argument_tables import decode_table
from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import ExchangeRecord, QueueRecord
from node.limits import NAME_BYTES_MAX
from node.links.federation.exchange import ExchangeLink, buffer_queue_name
from node.links.federation.federated import FederatedResource
from node.links.federation.permissions import authors_of
from node.links.federation.queue import QueueLink
from node.links.federation.upstreams import (
    UPSTREAM,
    UPSTREAM_SET,
    Upstream,
    parse_set,
    parse_upstream,
    selected_members,
)
from node.links.spec import Buffer, LinkKind, LinkParameter, LinkSpec


def _specs(metadata: MetadataMachine, parameter: LinkParameter[Upstream]) -> Iterator[LinkSpec | None]:
    vhost, topology = parameter.vhost, metadata.topology

    @cache
    def selected(table: bytes) -> list[Upstream]:
        members = selected_members(metadata, vhost, decode_table(table), parameter.name)
        return [parameter.settings.with_options(each) for each in members]

    if not any(selected(each.table) for each in metadata.policies.in_vhost(vhost, is_operator=False)):
        return
    records: Iterator[ExchangeRecord | QueueRecord] = chain(topology.exchanges(vhost), topology.queues(vhost))
    for record in records:
        policy = record.policy
        if policy is None or not selected(policy.table) or not _may_federate(metadata, record):
            yield None
        else:
            specs = [_spec(metadata, parameter, record, upstream) for upstream in selected(policy.table)]
            yield from {spec.key: spec for spec in specs}.values()  # a set may repeat itself


def _may_federate(metadata: MetadataMachine, record: ExchangeRecord | QueueRecord) -> bool:
    if PURPOSE_ARGUMENT in record.arguments:
        return False
    if isinstance(record, ExchangeRecord):
        return not record.internal
    if record.settings.is_stream:  # two that pull from each other would copy each message for ever
        return False
    return not record.exclusive and metadata.subscribers.queue(record.uid) is None


def _spec(
    metadata: MetadataMachine,
    parameter: LinkParameter[Upstream],
    record: ExchangeRecord | QueueRecord,
    upstream: Upstream,
) -> LinkSpec:
    spec = _spec_by_name(metadata, parameter, record.name, upstream, is_queue=isinstance(record, QueueRecord))
    return replace(
        spec,
        shard=record.group if isinstance(record, QueueRecord) else 0,
        authors=authors_of(metadata, record.policy, upstream) if record.policy is not None else (),
    )


def _drain(metadata: MetadataMachine, parameter: LinkParameter[Upstream], origin: dict[str, Any]) -> LinkSpec:
    upstream = parse_upstream(parameter.vhost, origin["upstream"])
    return _spec_by_name(metadata, parameter, origin["exchange"], upstream, is_drain=True)


def _spec_by_name(
    metadata: MetadataMachine,
    parameter: LinkParameter[Upstream],
    name: str,
    upstream: Upstream,
    *,
    is_queue: bool = False,
    is_drain: bool = False,
) -> LinkSpec:
    noun = "queue" if is_queue else "exchange"
    upstream_name = (upstream.queue if is_queue else upstream.exchange) or name
    tag = f"federation-link-{parameter.name}".encode(errors="replace")[:NAME_BYTES_MAX].decode(
        errors="ignore"
    )
    key = parameter.key_for(noun, name, upstream_name)
    federated = FederatedResource(
        parameter.vhost, name, upstream, upstream_name, upstream.consumer_tag or tag, key
    )
    # Another host may be another node of the same cluster, whose buffer must not be deleted.
    places = [(str(uri) if is_queue else uri.vhost, key) for uri in upstream.sources]
    buffers = []
    if upstream.cleans_up and not is_queue:
        origin = None if is_drain else {"upstream": upstream.given, "exchange": name}
        buffers.append(Buffer(upstream.sources[0], buffer_queue_name(federated), origin))
    return LinkSpec(
        type=f"federated-{noun}",
        name=name if upstream_name == name else f"{name} <- {upstream_name}",
        key=key,
        title=f"Federation link (upstream: {parameter.name}, {noun}: {name})",
        settings=(federated, metadata.parameters.cluster_name()),
        places=frozenset(places),
        source=f"{noun} {upstream_name} at {upstream.sources[0]}",
        destination=f"{noun} {name} at {upstream.destination}",
        build=partial(QueueLink, federated)
        if is_queue
        else partial(ExchangeLink, federated, is_drain=is_drain),
        buffers=tuple(buffers),
        details={
            "id": f"{key:016x}",
            "type": noun,
            "uri": upstream.shown_uri,
            noun: name,
            f"upstream_{noun}": upstream_name,
            "consumer_tag": federated.consumer_tag,
        },
    )


FEDERATION: Final = LinkKind(
    UPSTREAM,
    "federated-exchange",
    parse_upstream,
    _specs,
    follows_topology=True,
    companions={UPSTREAM_SET: parse_set},
    drain=_drain,
)
