"""What the metadata knows of MQTT's subscriptions, and the names of the queues that serve them."""

import hashlib
import re
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final, NamedTuple

from node.broker.topics.names import SHARE_PREFIX
from node.limits import NAME_BYTES_MAX

IDENTIFIER_MAX: Final = (1 << 28) - 1
"""The highest subscription identifier that a packet can hold."""
CACHED_OPTIONS_MAX: Final = 256
"""So many different options are in memory once, however many subscriptions have them."""

SESSION_QUEUE_PREFIX: Final = "mqtt-subscription-"
SHARE_QUEUE_PREFIX: Final = "mqtt-share-"
QUEUE_PREFIXES: Final = (SESSION_QUEUE_PREFIX, SHARE_QUEUE_PREFIX)
SUBSCRIBE_INSTEAD_HINT: Final = "with a topic permission, subscribe over MQTT"
"""The advice to a user who may use a name with such a prefix only as a subscriber."""

BRIDGE_ID_PREFIX: Final = "bridge"
BRIDGE_CLIENT_ID: Final = re.compile(BRIDGE_ID_PREFIX + "[0-9a-f]{16}")
"""Of the session that a bridge has at its own broker."""

_NEEDS_HASH: Final = re.compile(r"[\r\n]|~[0-9a-f]{64}\Z")
"""No queue name has CR or LF. A text that looks hashed is hashed too, so that it cannot pose as another."""


class Subscription(NamedTuple):
    """The options of a subscription. `identifier` is 0 if it has none."""

    qos: int
    no_local: bool = False
    retain_as_published: bool = False
    identifier: int = 0

    def pack(self) -> int:
        """The options in 32 bits; the lowest four are as in SUBSCRIBE."""
        return self.identifier << 4 | self.retain_as_published << 3 | self.no_local << 2 | self.qos

    @staticmethod
    @lru_cache(CACHED_OPTIONS_MAX)
    def unpack(bits: int) -> Subscription:
        return Subscription(bits & 3, bool(bits & 4), bool(bits & 8), bits >> 4)


@dataclass(slots=True)
class SubscriberQueue:
    """The queue of a persistent session or of a shared subscription. Only the metadata changes it.

    Args:
        uid: of the queue.
        client_id: empty for a shared subscription.
        session: the session's uid in its home shard; 0 for a shared subscription.
        filters: as the client wrote them, oldest first.
        generation: of the newest connection that has written them. Older ones may not any more.
        row_uid: of its row in the metadata.
        filter_uids: of the rows of the filters, in their order. While they are few, a tuple saves memory.
    """

    uid: int
    vhost: str
    client_id: str
    session: int
    filters: dict[str, Subscription] = field(default_factory=dict)
    generation: int = 0
    row_uid: int = 0
    filter_uids: tuple[int, ...] | dict[str, int] = ()


class SubscriptionsChanged(NamedTuple):
    """An effect at every node, before the reply: topics that match these filters may have other subscribers.

    The filters have no `$share` prefix.
    """

    vhost: str
    filters: tuple[str, ...]


def session_queue_name(client_id: str) -> str:
    """RabbitMQ's name, if a queue can have it. Different client ids get different names."""
    return _queue_name(SESSION_QUEUE_PREFIX, client_id, "qos1")


def queue_names_of(client_id: str) -> tuple[str, str]:
    """That of its session, and the one that RabbitMQ gives to a clean session at QoS 0. Permissions name them."""
    name = session_queue_name(client_id)
    return name, name.removesuffix("1") + "0"


def share_queue_name(share_filter: str) -> str:
    """`$share/g/f` has the queue `mqtt-share-g/f`. Different filters get different names."""
    return _queue_name(SHARE_QUEUE_PREFIX, share_filter.removeprefix(SHARE_PREFIX), "")


def _queue_name(prefix: str, text: str, suffix: str) -> str:
    raw, room = text.encode("utf-8", "surrogateescape"), NAME_BYTES_MAX - len(prefix) - len(suffix)
    if len(raw) > room or _NEEDS_HASH.search(text):
        digest = "~" + hashlib.sha256(raw).hexdigest()
        start = raw[: room - len(digest)].decode(errors="ignore")
        text = start.replace("\r", "").replace("\n", "") + digest
    return prefix + text + suffix
