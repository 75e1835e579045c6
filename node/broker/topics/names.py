"""The syntax of MQTT's topic names and topic filters, and their forms in AMQP."""

import re
from typing import Final

from node.limits import MQTT_TOPIC_LEVELS_MAX, NAME_BYTES_MAX

SHARE_HEADER: Final = "x-mqtt-share"
"""Of a message that a shared subscription has handed over to a member: the uid of its queue."""
REPLAY_ID_HEADER: Final = "x-mqtt-replay-id"
"""Of the copy of a retained message for one session, which drops it if it is stale. It must not leave that queue."""
TOPIC_HEADER: Final = "x-mqtt-topic"
"""The topic of a message whose routing key does not tell it."""
SHARE_PREFIX: Final = "$share/"
SYSTEM_LEVEL: Final = "$SYS"
TEMPORARY_KEY_PREFIX: Final = "amq.dyn-topic."
"""Of the routing key of a temporary topic. It carries private replies, so in `amq.topic` no wildcard matches it."""
TEMPORARY_TOPIC_PREFIX: Final = TEMPORARY_KEY_PREFIX.replace(".", "/")

_BRIDGE_STATE_FILTER: Final = f"{SYSTEM_LEVEL}/broker/connection/+/state"
"""A bridge of Mosquitto publishes here, and has its will here, at the broker to which it connects."""
_EMPTY_KEY_TOPIC: Final = "%"
# A client may treat control characters and non-characters as a malformed packet (MQTT 5,
# 1.5.4). It would then be disconnected by the same message again and again.
_FORBIDDEN_TOPIC_CHARS: Final = re.compile(
    "[+#\x00-\x1f\x7f-\x9f\ud800-\udfff\ufdd0-\ufdef"
    + "".join(chr(plane << 16 | last) for plane in range(17) for last in (0xFFFE, 0xFFFF))
    + "]"
)


def routing_key_of(topic: str) -> str:
    """The key may be longer than AMQP allows."""
    return topic.replace("/", ".")


def record_key_of(topic: str) -> str:
    """The routing key in the records of a topic. It is cut, at a character, to the length that AMQP allows."""
    key = routing_key_of(topic)
    if len(key) <= NAME_BYTES_MAX // 4:
        return key
    return key.encode()[:NAME_BYTES_MAX].decode(errors="ignore")


def binding_key_of(topic_filter: str) -> str:
    return topic_filter.replace("/", ".").replace("+", "*")


def topic_of(routing_key: str | bytes) -> str:
    """A valid topic name. What a topic cannot hold is percent-encoded; the empty key is `%`.

    Levels beyond the limit stay in the last one, with dots: a bridge of Mosquitto refuses a deeper topic.
    """
    if isinstance(routing_key, bytes):
        routing_key = routing_key.decode("utf-8", "surrogateescape")
    topic = routing_key.replace("/", ".").replace(".", "/", MQTT_TOPIC_LEVELS_MAX)
    return _FORBIDDEN_TOPIC_CHARS.sub(_percent_encode, topic) or _EMPTY_KEY_TOPIC


def _percent_encode(found: re.Match[str]) -> str:
    is_stray_byte = "\udc80" <= found[0] <= "\udcff"
    data = found[0].encode("utf-8", "surrogateescape" if is_stray_byte else "surrogatepass")
    return "".join(f"%{byte:02X}" for byte in data)


def is_valid_filter(topic_filter: str) -> bool:
    """Also checks the share name and the filter of a shared subscription."""
    if "\x00" in topic_filter:
        return False
    if topic_filter.startswith(SHARE_PREFIX):
        share_name, topic_filter = split_share(topic_filter)
        if not share_name or has_wildcards(share_name):
            return False
    if not has_wildcards(topic_filter):
        return bool(topic_filter)
    levels = topic_filter.split("/")
    if levels[-1] == "#":
        levels.pop()
    return all(level == "+" or not has_wildcards(level) for level in levels)


def is_reserved(topic: str) -> bool:
    """Whether subscribers take the topic for the broker's own word, so that no client may publish to it."""
    return topic.partition("/")[0] == SYSTEM_LEVEL and not matches(_BRIDGE_STATE_FILTER, topic)


def has_wildcards(topic_filter: str) -> bool:
    return "+" in topic_filter or "#" in topic_filter


def split_share(topic_filter: str) -> tuple[str, str]:
    """The share name, which is empty unless the subscription is shared, and the filter."""
    if topic_filter.startswith(SHARE_PREFIX):
        share_name, _, rest = topic_filter[len(SHARE_PREFIX) :].partition("/")
        if share_name and rest:
            return share_name, rest
    return "", topic_filter


def matches(topic_filter: str, topic: str) -> bool:
    """A filter that starts with a wildcard matches no topic that starts with `$`."""
    if topic.startswith("$") and topic_filter.startswith(("+", "#")):
        return False
    wanted, levels = topic_filter.split("/"), topic.split("/")
    if wanted[-1] == "#":
        wanted.pop()
        del levels[len(wanted) :]
    return len(wanted) == len(levels) and all(
        want in (level, "+") for want, level in zip(wanted, levels, strict=True)
    )
