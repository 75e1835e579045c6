"""Which queues move now, and when a migration is over. Pure: it decides from one survey of both brokers."""

import math
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final, NamedTuple

from node.cli.migrate.settings import (
    DEFAULTS,
    PRIORITIES_KEY,
    QUORUM_RULE_DEFAULTS,
    RETRY_KEYS,
    Settings,
    differing_keys,
    show_value,
)

IDLE_SHOVELS_MAX: Final = 500
"""Each shovel is a connection to RabbitMQ. Beyond so many, a queue gets its shovel only with its first message."""
PARALLEL_BACKLOGS_MAX: Final = 8
BACKLOG_MESSAGES_MIN: Final = 1_000
"""So many queues of at least so many messages move at once: hundreds would starve the clients of both brokers.
A queue for which a consumer waits on the new broker starts all the same."""
RELAY_PURPOSE: Final = "migration"
"""The x-internal-purpose of a relay queue (relay.py)."""

_CHANGEABLE_ARGUMENTS: Final = ("max-length", "max-length-bytes", "delivery-limit")
"""These may differ if the operator has changed them on the running queue: the move itself loses nothing by them."""
_MQTT_QUEUE_PATTERN: Final = re.compile("mqtt-subscription-.*qos[01]|mqtt-will-.+", re.DOTALL)


class QueueName(NamedTuple):
    vhost: str
    queue: str

    def __str__(self) -> str:
        return f"queue {self.queue!r} in {self.vhost!r}"


@dataclass(slots=True, frozen=True)
class Queue:
    """A queue on one broker.

    Args:
        settings: from its arguments and policies, and the defaults of its broker.
        settings_on_warren: the settings that the same arguments and policies give on Warren. None: it is on Warren.
        live: the keys that were changed while it ran.
        is_policy_unknown: it is not known which policy it follows.
        is_quorum: it is a quorum queue of RabbitMQ.
        is_subscriber: see `is_subscriber`.
        is_relay: it is this migration's relay queue, which has no twin on the new broker.
        has_own_priorities: it is a quorum queue of RabbitMQ 4, whose priorities Warren gives only by an argument.
        uses_priorities: such a queue has messages with a priority that counts.
        obstacle: see `why_unmovable`.
        held: messages that are unacknowledged, delayed, or on their way as dead letters. None: its broker has not
            said how many, so it may have any number of messages beside those that are `ready`.
        consumers: including the migration's shovel.
        size_bytes: None: its broker has not counted them.
        length: of a stream, as its broker counts it. Its `ready` messages are those that are still to be copied.
        doubt: why it is not known whether it is empty, or whether a stream's copy is complete.
    """

    settings: Settings = field(default_factory=dict)
    obstacle: str = ""
    ready: int = 0
    held: int | None = 0
    consumers: int = 0
    size_bytes: int | None = 0
    is_down: bool = False
    is_stream: bool = False
    is_quorum: bool = False
    is_subscriber: bool = False
    is_relay: bool = False
    length: int = 0
    doubt: str = ""
    settings_on_warren: Settings | None = None
    live: frozenset[str] = frozenset()
    is_policy_unknown: bool = False
    has_own_priorities: bool = False
    uses_priorities: bool = False

    @property
    def messages(self) -> int | None:
        """None: it is not known."""
        return None if self.held is None else self.messages_min

    @property
    def messages_min(self) -> int:
        return self.ready + (self.held or 0)

    @property
    def size_bytes_max(self) -> float:
        """An upper bound of its size."""
        if self.size_bytes is not None:
            return self.size_bytes
        limit: float = self.settings.get("max-length-bytes", math.inf)
        return limit if self.ready else 0


@dataclass(slots=True, frozen=True)
class Shovel:
    """`is_held`: the operator has paused it, and not the migration. In a stream it went from `start` to `offset`."""

    state: str = "running"
    reason: str = ""
    forwarded: int = 0
    possible_duplicates: int = 0
    pending: int = 0
    is_held: bool = False
    dropped: int = 0
    start: int = 0
    offset: int = 0
    last_error: str = ""

    @property
    def is_paused(self) -> bool:
        return self.state == "paused"

    @property
    def is_active(self) -> bool:
        return self.state not in ("paused", "stopping")


class Client(NamedTuple):
    vhost: str
    user: str
    host: str
    protocol: str
    name: str


class Delayed(NamedTuple):
    """What RabbitMQ's delayed-message plugin holds on one node. `messages` is None if that is not known."""

    node: str
    messages: int | None
    doubt: str = ""


@dataclass(slots=True, frozen=True)
class Survey:
    """`clients` and `delayed` are those of the old broker."""

    old: Mapping[QueueName, Queue]
    new: Mapping[QueueName, Queue]
    shovels: Mapping[QueueName, Shovel] = field(default_factory=dict)
    clients: Sequence[Client] = ()
    delayed: Sequence[Delayed] = ()

    @property
    def forwarded(self) -> int:
        return sum(each.forwarded for each in self.shovels.values())


@dataclass(slots=True, frozen=True)
class SkipForcePatterns:
    """The patterns of --skip and --force."""

    skip: Sequence[re.Pattern[str]] = ()
    force: Sequence[re.Pattern[str]] = ()

    def skips(self, name: QueueName) -> bool:
        return any(each.search(name.queue) for each in self.skip)

    def forces(self, name: QueueName) -> bool:
        return any(each.search(name.queue) for each in self.force)


class Verdict(StrEnum):
    MOVES = "moves"  # only then does its shovel run
    WAITS = "waits"
    STAYS = "stays"  # the end does not wait for it
    DIFFERS = "differs"  # nor for this, but it is a failure


class Decision(NamedTuple):
    verdict: Verdict
    reason: str = ""


def why_unmovable(row: Mapping[str, Any]) -> str:
    """Why neither a queue nor its messages can move, or "". `row` is from the list of queues, or the definitions."""
    arguments = row.get("arguments") or {}
    if row.get("exclusive"):
        return "exclusive: its client declares it again"
    if _is_of_mqtt(row):
        return "of an MQTT session: its client subscribes again"
    if arguments.get("x-internal-purpose") == "federation":
        return "of a federation link: let its downstream empty it"
    if arguments.get("x-internal-purpose") == RELAY_PURPOSE:
        return "the relay of a migration: that deletes it"
    if row.get("auto_delete"):  # it would go, with all its messages, when a shovel loses its connection
        return "auto-delete: let its consumers empty it, and declare it again"
    return ""


def is_subscriber(row: Mapping[str, Any]) -> bool:
    """Whether a queue is declared again by its client, and so needs the relay for its new messages."""
    return bool(row.get("exclusive") or row.get("auto_delete") or _is_of_mqtt(row))


def _is_of_mqtt(row: Mapping[str, Any]) -> bool:
    return bool(_MQTT_QUEUE_PATTERN.fullmatch(row["name"])) or "mqtt" in row.get("features", ())


def decide(survey: Survey, choices: SkipForcePatterns) -> dict[QueueName, Decision]:
    """For each queue of the old broker."""
    decisions, shovels = {}, len(survey.shovels)
    backlogs = sum(
        each.state in ("starting", "running") and survey.old.get(name, Queue()).ready >= BACKLOG_MESSAGES_MIN
        for name, each in survey.shovels.items()
    )
    for name, old in survey.old.items():
        if old.is_relay:
            reason = _reason_to_wait(old, Queue(), survey.shovels.get(name), is_forced=True)
            decisions[name] = Decision(Verdict.WAITS if reason else Verdict.MOVES, reason or old.doubt)
            continue
        if old.obstacle or choices.skips(name):
            decisions[name] = Decision(Verdict.STAYS, old.obstacle or "skipped")
            continue
        new, shovel, is_forced = survey.new.get(name), survey.shovels.get(name), choices.forces(name)
        if new is not None and not is_forced and (difference := _settings_mismatch(old, new)):
            decisions[name] = Decision(Verdict.DIFFERS, difference)
            continue
        reason = _reason_to_wait(old, new, shovel, is_forced=is_forced)
        if not reason and shovel is None:
            if not (old.ready or old.length) and shovels >= IDLE_SHOVELS_MAX:
                reason = "it is empty"
            elif old.ready >= BACKLOG_MESSAGES_MIN:
                if backlogs >= PARALLEL_BACKLOGS_MAX and not survey.new[name].consumers:
                    reason = "other backlogs go first"
                backlogs += 1
            shovels += not reason
        decisions[name] = Decision(Verdict.WAITS if reason else Verdict.MOVES, reason or old.doubt)
    return decisions


def compensating_arguments(old: Queue, new: Queue) -> dict[str, Any]:
    """The live arguments that make up for RabbitMQ's rules and defaults. They replace no choice of the operator."""
    if old.settings_on_warren is None or old.is_policy_unknown or not _are_comparable(old, new):
        return {}
    return {
        key: old.settings.get(key, DEFAULTS[key])
        for key in _differing_keys(old, new)
        if key not in new.live | RETRY_KEYS  # those cannot change while a queue runs
        and old.settings_on_warren.get(key) == new.settings.get(key) != old.settings.get(key)
    }


def _differing_keys(old: Queue, new: Queue) -> list[str]:
    """The new broker may have rules of RabbitMQ 4.3 that the old one lacks: they drop no message."""
    keys = differing_keys(old.settings, new.settings, is_stream=old.is_stream)
    return [
        key
        for key in keys
        if key not in QUORUM_RULE_DEFAULTS or old.settings.get(key) not in (None, DEFAULTS[key])
    ]


def _are_comparable(old: Queue, new: Queue) -> bool:
    return not (old.obstacle or new.obstacle or old.is_down) and old.is_stream <= new.is_stream


def _settings_mismatch(old: Queue, new: Queue) -> str:
    """Why the new queue would not treat the messages as the old one does, or ""."""
    if not _are_comparable(old, new):
        return ""
    if old.is_policy_unknown or new.is_policy_unknown:
        return "RabbitMQ has not said which policy it follows"
    differences = [
        f"{key} is {show_value(old.settings, key)} on the old broker and {show_value(new.settings, key)} on the new"
        for key in _differing_keys(old, new)
        if not (key in _CHANGEABLE_ARGUMENTS and key in old.live | new.live)
        and not (key == "max-priority" and old.has_own_priorities)
    ]
    if old.uses_priorities and not (
        new.has_own_priorities or new.settings.get("max-priority") or new.settings.get(PRIORITIES_KEY)
    ):
        differences.append("its messages have priorities, which need x-max-priority on the new broker")
    return "; ".join(differences)


def _reason_to_wait(old: Queue, new: Queue | None, shovel: Shovel | None, *, is_forced: bool) -> str:
    if old.is_down:
        return "it is down on the old broker"
    if shovel is not None and shovel.is_held:
        return "you have paused its shovel"
    is_moving = shovel is not None and shovel.is_active
    if old.consumers > is_moving:
        return "it has consumers on the old broker"
    if new is None:
        return "the new broker lacks it: declare it, or --skip it"
    if new.obstacle:
        return f"on the new broker it is {new.obstacle.partition(':')[0]}: replace it, or --skip it"
    if new.is_down:  # a shovel rides out a failover by itself
        return "" if is_moving else "it is down on the new broker"
    if old.is_stream and not new.is_stream:
        return "on the new broker it is no stream: replace it, or --skip it"
    if is_forced or old.is_stream:  # a stream's limits are its retention, and the original stays
        return ""
    if not new.consumers:
        # Only its consumers tell a work queue with a TTL from a delay queue.
        if any(
            "message-ttl" in each.settings and "dead-letter-exchange" in each.settings for each in (old, new)
        ):
            return "a delay queue: its messages move when they have expired"
        if "expires" in new.settings:
            return "it would expire: it needs a consumer on the new broker"
    return _overflow_risk(old, new)


def _overflow_risk(old: Queue, new: Queue) -> str:
    """A queue that only refuses what does not fit is safe, and takes the rest as its consumers make room."""
    if not old.ready or (new.settings.get("overflow") == "reject-publish" and new.consumers):
        return ""
    for key, needed in (
        ("max-length", old.ready + new.ready),
        ("max-length-bytes", old.size_bytes_max + new.size_bytes_max),
    ):
        if needed > new.settings.get(key, needed):
            is_unknown = key == "max-length-bytes" and None in (old.size_bytes, new.size_bytes)
            passes = "its size is not known, so it may pass" if is_unknown else "it would pass"
            return f"{passes} {key} {new.settings[key]} on the new broker: make room, or raise that"
    return ""


def without_own_connections(
    clients: Sequence[Client], user: str | None, vhosts: Sequence[str]
) -> list[Client]:
    """Without statistics RabbitMQ shows no names. So one connection of `user` for each of `vhosts` counts as ours."""
    own = Counter(Client(vhost, user or "", "", "", "") for vhost in vhosts)
    return list((Counter(clients) - own).elements())


def is_drained(survey: Survey, decisions: Mapping[QueueName, Decision]) -> bool:
    """Whether the old broker has no client, and nothing that is still to move."""
    if survey.clients or any(each.pending for each in survey.shovels.values()):
        return False
    if has_messages_to_move(survey, decisions):
        return False
    for name, old in survey.old.items():
        has_shovel = name in survey.shovels and not survey.shovels[name].is_paused
        is_busy = old.is_down or old.consumers > has_shovel
        if is_busy and decisions[name].verdict in (Verdict.MOVES, Verdict.WAITS):
            return False
    return True


def has_messages_to_move(survey: Survey, decisions: Mapping[QueueName, Decision]) -> bool:
    """A count that is unknown is not 0."""
    return any(each.messages != 0 for each in survey.delayed) or any(
        (old.messages != 0 or old.doubt) and decisions[name].verdict in (Verdict.MOVES, Verdict.WAITS)
        for name, old in survey.old.items()
    )


class QuietPeriod:
    """The time for which the old broker has been drained. A publisher that connects briefly shows in the counts."""

    def __init__(self, length_ms: int) -> None:
        self._length_ms = length_ms
        self._quiet_since: tuple[int, int] | None = None  # the time, and the messages forwarded by then

    def is_over(self, survey: Survey, decisions: Mapping[QueueName, Decision], now_ms: int) -> bool:
        if not is_drained(survey, decisions):
            self.reset()
            return False
        if self._quiet_since is None or self._quiet_since[1] != survey.forwarded:
            self._quiet_since = now_ms, survey.forwarded
        return now_ms >= self._quiet_since[0] + self._length_ms

    def reset(self) -> None:
        self._quiet_since = None
