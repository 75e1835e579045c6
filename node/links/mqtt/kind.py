"""The bridge's row in the table of kinds."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial

from node.broker.metadata.machine import MetadataMachine
from node.broker.version import Capability
from node.links.mqtt.bridge import Bridge
from node.links.mqtt.session import SessionOptions
from node.links.mqtt.settings import BridgeSettings, parse_bridge
from node.links.mqtt.topics import Rule
from node.links.spec import LinkKind, LinkParameter, LinkSpec


def _specs(metadata: MetadataMachine, parameter: LinkParameter[BridgeSettings]) -> Iterator[LinkSpec]:
    settings = parameter.settings.with_client_ids(parameter.key)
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
            lambda: metadata.version >= Capability.BRIDGE_OVERLAPS,
        ),
        details={"local_client_id": local.connect.client_id, "client_id": remote.connect.client_id},
    )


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


MQTT_BRIDGE: LinkKind[BridgeSettings] = LinkKind("mqtt-bridge", "mqtt-bridge", parse_bridge, _specs)
