"""The bridge's row in the table of kinds."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import astuple
from functools import partial
from typing import Any

from node.broker.metadata.machine import MetadataMachine
from node.broker.topics.subscriptions import session_queue_name
from node.links.mqtt.bridge import Bridge
from node.links.mqtt.session import SessionOptions
from node.links.mqtt.settings import TOPICS_MAX, BridgeSettings, parse_bridge
from node.links.mqtt.topics import Rule
from node.links.spec import Buffer, LinkKind, LinkParameter, LinkSpec


def _specs(metadata: MetadataMachine, parameter: LinkParameter[BridgeSettings]) -> Iterator[LinkSpec]:
    settings = _with_memo(parameter).with_client_ids(parameter.key)
    local, remote = settings.local, settings.remote
    sides = [(local, remote, settings.outward), (remote, local, settings.inward)]
    ways = [(source.uris[0], destination.uris[0], rules) for source, destination, rules in sides if rules]
    yield LinkSpec(
        type=MQTT_BRIDGE.type,
        name=parameter.name,
        key=parameter.key,
        title=f"MQTT bridge {parameter.name}",
        settings=settings,
        places=frozenset([local.connect.client_id]),  # what waits here outlasts a change of the URI
        source="; ".join(
            [f"{_describe_topics(rules, rules[0].source_filter)} at {uri}" for uri, _, rules in ways]
        ),
        destination="; ".join(
            [f"{_describe_topics(rules, rules[0].destination_filter)} at {uri}" for _, uri, rules in ways]
        ),
        build=lambda start: Bridge(
            start.context,
            settings,
            start.progress.checkpoint,
            partial(_find_configured_session, metadata, remote),
        ),
        details={"local_client_id": local.connect.client_id, "client_id": remote.connect.client_id},
        buffers=tuple(
            [
                Buffer(
                    source.uris[0],
                    session_queue_name(source.connect.client_id) if source.uris[0].is_local else "",
                )
                for source, rules in (
                    (local, settings.outward or settings.former_outward),
                    (remote, settings.inward or settings.former_inward),
                )
                if rules
            ]
        ),
    )


def _with_memo(parameter: LinkParameter[BridgeSettings]) -> BridgeSettings:
    if parameter.memo is None:
        return parameter.settings
    inward, outward = [[Rule(*fields) for fields in parameter.memo[way]] for way in ("in", "out")]
    return parameter.settings.with_former_rules(inward=inward, outward=outward)


def _memo_for_change(parameter: LinkParameter[BridgeSettings], new: BridgeSettings, _revision: int) -> Any:
    """The rules that the bridge has lost, with the latest first."""
    old = _with_memo(parameter)
    memo = {
        "in": _lost_rules([*old.inward, *old.former_inward], new.inward),
        "out": _lost_rules([*old.outward, *old.former_outward], new.outward),
    }
    return None if memo == (parameter.memo or {"in": [], "out": []}) else memo


def _lost_rules(old: Sequence[Rule], new: Sequence[Rule]) -> list[list[Any]]:
    kept = {each.source_filter for each in new}
    return [list(astuple(each)) for each in old if each.source_filter not in kept][:TOPICS_MAX]


def _find_configured_session(metadata: MetadataMachine, remote: SessionOptions) -> SessionOptions | None:
    """Of a bridge that names this session, such as one that was deleted and at once added again."""
    for parameter in metadata.parameters.of_components([MQTT_BRIDGE.component]):
        value = parameter.value
        if isinstance(value, dict) and value.get("client-id") == remote.connect.client_id:
            with suppress(ValueError):
                other = parse_bridge(parameter.vhost, value).remote
                if {*map(str, other.uris)} & {*map(str, remote.uris)}:
                    return other
    return None


def _describe_topics(rules: Sequence[Rule], first: str) -> str:
    return f"topics {first}" + (f" and {len(rules) - 1} more" if len(rules) > 1 else "")


MQTT_BRIDGE: LinkKind[BridgeSettings] = LinkKind(
    "mqtt-bridge", "mqtt-bridge", parse_bridge, _specs, memo_for_change=_memo_for_change
)
