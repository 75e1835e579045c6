"""The value of a parameter `mqtt-bridge`."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from node.broker.topics.names import SHARE_PREFIX, has_wildcards, is_reserved, is_valid_filter
from node.broker.topics.subscriptions import BRIDGE_ID_PREFIX
from node.limits import MQTT_RECEIVE_MAX
from node.links.mqtt.destination import Limits
from node.links.mqtt.overlaps import overlap
from node.links.mqtt.packets import V3_1_1, V5, Connect
from node.links.mqtt.session import SessionOptions
from node.links.mqtt.topics import Rule
from node.links.uri import PORTS, Uri
from node.links.values import Values
from node.protocols.mqtt.connection.handshake import NEVER_EXPIRES_S
from node.protocols.mqtt.wire.fields import check_levels, decode_name
from node.protocols.mqtt.wire.packets import PACKET_BYTES_MAX
from node.protocols.mqtt.wire.reasons import PacketError

TOPICS_MAX: Final = 100
DEFAULT_IN_FLIGHT: Final = {V5: 500, V3_1_1: 20}
"""A broker of 3.1.1 cannot name its limit, so that of Mosquitto is assumed."""
SESSION_EXPIRY_S: Final = 7 * 86_400
KEEP_ALIVE_S: Final = 30
LOCAL_RECONNECT_MS: Final = 250

_VERSIONS: Final = {"5": V5, "5.0": V5, "mqttv50": V5, "3.1.1": V3_1_1, "mqttv311": V3_1_1}
_KEYS: Final = (
    "uri", "topics", "client-id", "protocol-version", "session-expiry", "keep-alive", "reconnect-delay", "on-refusal",
    "max-in-flight", "max-packet-size", "outgoing-retain", "try-private",
)  # fmt: skip
_TOPIC_KEYS: Final = ("filter", "direction", "qos", "local-prefix", "remote-prefix")


@dataclass(slots=True, frozen=True)
class BridgeSettings:
    """It subscribes to none of its former rules. They forward the messages that waited when they were removed."""

    local: SessionOptions
    remote: SessionOptions
    inward: Sequence[Rule]
    outward: Sequence[Rule]
    sends_retained: bool
    former_inward: Sequence[Rule] = ()
    former_outward: Sequence[Rule] = ()

    @property
    def uris(self) -> Sequence[Uri]:
        return (*self.local.uris, *self.remote.uris)

    def with_client_ids(self, key: int) -> BridgeSettings:
        """Every broker must take an id of up to 23 letters and digits (MQTT 5, 3.1.3.1)."""
        local, remote = [
            replace(
                each, connect=replace(each.connect, client_id=each.connect.client_id or f"{word}{key:016x}")
            )
            for each, word in ((self.local, BRIDGE_ID_PREFIX), (self.remote, "warren"))
        ]
        return replace(self, local=local, remote=remote)

    def with_former_rules(self, *, inward: Sequence[Rule], outward: Sequence[Rule]) -> BridgeSettings:
        local, remote = [
            replace(each, limits=replace(each.limits, qos_max=max(each.limits.qos_max, _highest_qos(rules))))
            for each, rules in ((self.local, inward), (self.remote, outward))
        ]
        if outward:
            remote = replace(remote, limits=replace(remote.limits, retains=self.sends_retained))
        return replace(self, local=local, remote=remote, former_inward=inward, former_outward=outward)

    def would_echo(self, outward: Rule) -> bool:
        """Whether the bridge also subscribes to topics that this rule publishes."""
        return any(overlap(outward.destination_filter, each.source_filter) for each in self.inward)


def parse_bridge(vhost: str, value: Any) -> BridgeSettings:
    values = Values(value, _KEYS)
    uris, connect = _uris(values, vhost), _parse_connect(values)
    inward, outward = _rules(values.given.get("topics"))
    drops_refused = values.choice("on-refusal", ("wait", "drop")) == "drop"
    local = SessionOptions(
        (Uri("mqtt", "", PORTS["mqtt"], vhost),),
        Connect("", V5, NEVER_EXPIRES_S, 0, connect.receive_max),
        Limits(DEFAULT_IN_FLIGHT[V5], qos_max=_highest_qos(inward)),
        {each.source_filter: each.qos for each in outward},
        LOCAL_RECONNECT_MS,
        drops_refused,
    )
    sends_retained = values.flag("outgoing-retain", default=True)
    limits = Limits(
        connect.receive_max,
        values.number("max-packet-size", PACKET_BYTES_MAX, least=16, most=PACKET_BYTES_MAX),
        _highest_qos(outward),
        sends_retained and bool(outward),
    )
    filters = {each.source_filter: each.qos for each in inward}
    remote = SessionOptions(uris, connect, limits, filters, values.reconnect_ms(), drops_refused)
    settings = BridgeSettings(local, remote, inward, outward, sends_retained)
    if connect.version != V5 and not connect.is_private and any(map(settings.would_echo, outward)):
        raise ValueError(
            "in 3.1.1 without try-private, a remote topic that goes both ways would echo: use different topics"
        )
    return settings


def _uris(values: Values, vhost: str) -> Sequence[Uri]:
    uris = values.uris("uri", "mqtt")
    for uri in uris:
        if uri.is_local and uri.vhost in (None, vhost):
            raise ValueError("uri needs a host, or another vhost of this cluster, as in mqtt:///other")
        if uri.is_local and "client-id" in values.given:  # it would get that session, whoever's it is
            raise ValueError("a bridge to a vhost of this cluster chooses its client-id itself: leave it out")
        if not uri.is_local and uri.vhost is not None and not uri.user:
            raise ValueError("uri: a vhost is sent as part of the user name, so it needs a user")
    return uris


def _parse_connect(values: Values) -> Connect:
    version = _VERSIONS.get(str(values.given.get("protocol-version", "5")))
    if version is None:
        raise ValueError('protocol-version must be "5" or "3.1.1"')
    return Connect(
        _text(values, "client-id"),
        version,
        values.number("session-expiry", SESSION_EXPIRY_S, most=NEVER_EXPIRES_S),
        values.number("keep-alive", KEEP_ALIVE_S, least=1, most=0xFFFF),
        values.number("max-in-flight", DEFAULT_IN_FLIGHT[version], least=1, most=MQTT_RECEIVE_MAX),
        values.flag("try-private", default=True),
    )


def _rules(topics: Any) -> tuple[list[Rule], list[Rule]]:
    if not (isinstance(topics, list) and 0 < len(topics) <= TOPICS_MAX):
        example = '{"filter": "site/#", "direction": "out"}'
        raise ValueError(f"topics is required: a list of up to {TOPICS_MAX} objects like {example}")
    inward, outward = list[Rule](), list[Rule]()
    for position, topic in enumerate(topics):
        try:
            _add_rules(Values(topic, _TOPIC_KEYS, "it"), inward=inward, outward=outward)
        except (ValueError, PacketError) as error:
            raise ValueError(f"topics[{position}]: {error}") from None
    return inward, outward


def _add_rules(values: Values, *, inward: list[Rule], outward: list[Rule]) -> None:
    pattern, local, remote = [_text(values, key) for key in ("filter", "local-prefix", "remote-prefix")]
    direction, qos = values.choice("direction", ("out", "in", "both")), values.number("qos", 1, most=2)
    if "filter" not in values.given or not (pattern or (local and remote)):
        raise ValueError("filter is required; with both prefixes it may be empty, to rename one topic")
    if pattern and not is_valid_filter(pattern):
        raise ValueError("in a filter, + and # must be whole levels, and # the last")
    for key, prefix in (("local-prefix", local), ("remote-prefix", remote)):
        if (prefix + pattern).startswith(SHARE_PREFIX):
            raise ValueError("leave out $share: a bridge has one connection for the whole cluster")
        if has_wildcards(prefix) or not is_valid_filter(prefix + pattern):
            raise ValueError(
                f"{key} must have no wildcard, and must end with / if the filter begins with one"
            )
        check_levels(prefix + pattern, "the filter")
    if direction != "out" and is_reserved(local + pattern):
        raise ValueError("nothing may be published below $SYS: give it another local-prefix")
    for rules, way, prefixes in ((inward, "in", (remote, local)), (outward, "out", (local, remote))):
        if direction in (way, "both"):
            rule = Rule(pattern, qos, *prefixes)
            if any(each.source_filter == rule.source_filter for each in rules):
                raise ValueError("an earlier entry has the same filter in this direction: remove one")
            rules.append(rule)


def _text(values: Values, key: str) -> str:
    try:
        return decode_name((values.name(key) or "").encode(), key)
    except PacketError as error:
        raise ValueError(error.text) from None


def _highest_qos(rules: Sequence[Rule]) -> int:
    return max([each.qos for each in rules], default=0)
