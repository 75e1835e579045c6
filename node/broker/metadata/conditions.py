"""Conditional changes: the ETag of each kind of object, and the check of `If-Match` and `If-None-Match` (RFC 9110).

An ETag is a digest of what a change of the object can write, and of the uid that tells the object from an earlier one
of its name. So it needs no state of its own, and all nodes agree on it. `apply` compares ETags, so what goes into
them must never change without a behaviour version.
"""

import json
import sys
from collections.abc import Callable
from enum import IntEnum
from functools import partial
from hashlib import sha256
from typing import Any, Final, NamedTuple, Self

from node.broker.metadata import changes
from node.broker.metadata.changes import ChangeKind, Parts
from node.broker.metadata.parts import MetadataParts
from node.broker.metadata.policies.parameter import TRACE_RULE_COMPONENT, trace_rule_parameter_name
from node.broker.metadata.records import Scope
from node.errors import PreconditionFailed

ANY: Final = "*"
WEAK_PREFIX: Final = "W/"
DIGEST_CHARS: Final = 32


class ConditionFailed(PreconditionFailed):
    """The object is not as the caller expects, and nothing was changed."""


class Kind(IntEnum):
    """The numbers are stored in logs."""

    USER = 1
    VHOST = 2
    PERMISSION = 3
    TOPIC_PERMISSIONS = 4
    TOPIC_PERMISSION = 5
    USER_LIMITS = 6
    USER_LIMIT = 7
    VHOST_LIMITS = 8
    VHOST_LIMIT = 9
    POLICY = 10
    OPERATOR_POLICY = 11
    PARAMETER = 12
    GLOBAL_PARAMETER = 13
    TRACE_RULE = 14
    QUEUE = 15
    EXCHANGE = 16


class Subject(NamedTuple):
    """An object that has an ETag. `part` is the exchange of a topic permission, a limit, or a parameter's component."""

    kind: Kind
    vhost: str = ""
    name: str = ""
    part: str = ""

    def etag(self, metadata: MetadataParts, now_ms: int) -> str | None:
        """With its quotes. None: there is no such object."""
        state = _ROWS[self.kind].read(metadata, self, now_ms)
        if state is None:
            return None
        text = json.dumps([self.kind, state], default=bytes.hex, sort_keys=True)
        return f'"{sha256(text.encode()).hexdigest()[:DIGEST_CHARS]}"'

    def describe(self) -> str:
        return _ROWS[self.kind].title.format_map(self._asdict())

    def gone(self) -> ConditionFailed:
        return ConditionFailed(f"{self.describe()} does not exist")

    def changed(self) -> ConditionFailed:
        return ConditionFailed(f"{self.describe()} has changed since it was read")


class Condition(NamedTuple):
    """The entity tags of the two headers, as they were sent, or `ANY` alone. An absent header has none."""

    subject: Subject
    if_match: tuple[str, ...] = ()
    if_none_match: tuple[str, ...] = ()

    def failure(self, metadata: MetadataParts, now_ms: int) -> ConditionFailed | None:
        subject = self.subject
        etag = subject.etag(metadata, now_ms)
        if self.if_match and not self._is_matched(etag, metadata, now_ms):
            return subject.gone() if etag is None else subject.changed()
        if etag is not None and not {ANY, etag, WEAK_PREFIX + etag}.isdisjoint(self.if_none_match):
            return ConditionFailed(f"{subject.describe()} exists already")
        return None

    def _is_matched(self, etag: str | None, metadata: MetadataParts, now_ms: int) -> bool:
        """A part also takes the ETag of its whole, which is what a caller has read before it adds the part."""
        if etag is not None and (etag in self.if_match or ANY in self.if_match):
            return True
        whole = _ROWS[self.subject.kind].whole
        if whole is None:
            return False
        return self.subject._replace(kind=whole, part="").etag(metadata, now_ms) in self.if_match

    def guard(self, parts: Parts) -> Parts:
        """These commands run only if it holds. Else each has the reply ConditionFailed."""
        etags = " ".join(self.if_match), " ".join(self.if_none_match)
        return changes.command(ChangeKind.CONDITION, 0, len(parts), *self.subject, *etags) + parts

    @classmethod
    def decode(cls, fields: list[Any]) -> tuple[Self | None, int]:
        """From the fields of its command; None for an unknown kind. Also returns how many commands it guards."""
        _, count, kind, vhost, name, part, if_match, if_none_match = fields
        count = min(count, sys.maxsize)
        if kind not in Kind:
            return None, count
        subject = Subject(Kind(kind), vhost, name, part)
        return cls(subject, tuple(if_match.split()), tuple(if_none_match.split())), count


def guarded(condition: Condition | None, parts: Parts) -> Parts:
    return parts if condition is None else condition.guard(parts)


# The state of each kind, as JSON can hold it. None: there is no such object.


def _user(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    """Only administrators get this ETag, and they can read the hash itself."""
    user = metadata.accounts.user(subject.name)
    return user and (user.uid, user.salt, user.password_hash, user.tags)


def _vhost(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    vhosts, name = metadata.vhosts, subject.vhost
    if not (uid := vhosts.uid_of(name)):
        return None
    return uid, vhosts.metadata(name), name in vhosts.traced, metadata.parameters.is_vhost_protected(name)


def _permission(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    patterns = metadata.accounts.permission(subject.name, subject.vhost)
    return patterns and (metadata.accounts.require_user(subject.name).uid, subject.vhost, patterns)


def _topic_permissions(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    return sorted(metadata.accounts.topic_permission_rows(subject.name, subject.vhost).values()) or None


def _topic_permission(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    return metadata.accounts.topic_permission_rows(subject.name, subject.vhost).get(subject.part)


def _user_limits(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    user = metadata.accounts.user(subject.name)
    return user and (user.uid, dict(metadata.limits.of(Scope.USER, subject.name)))


def _user_limit(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    return metadata.limits.of(Scope.USER, subject.name).get(subject.part)


def _vhost_limits(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    uid = metadata.vhosts.uid_of(subject.vhost)
    return (uid, dict(metadata.limits.of(Scope.VHOST, subject.vhost))) if uid else None


def _vhost_limit(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    return metadata.limits.of(Scope.VHOST, subject.vhost).get(subject.part)


def _policy(metadata: MetadataParts, subject: Subject, _now_ms: int, *, is_operator: bool = False) -> object:
    policy = metadata.policies.get(subject.vhost, subject.name, is_operator=is_operator)
    return policy and (policy.uid, policy.pattern, policy.apply_to, policy.priority, policy.table)


def _parameter(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    return metadata.parameters.get(subject.vhost, subject.part, subject.name)


def _trace_rule(metadata: MetadataParts, subject: Subject, now_ms: int) -> object:
    """One that has ended stays stored for a while."""
    name = trace_rule_parameter_name(subject.vhost, subject.name)
    rule = metadata.parameters.get("", TRACE_RULE_COMPONENT, name)
    return rule if rule is not None and rule.value["until_ms"] > now_ms else None


def _queue(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    """Its uid stands for all of its declaration."""
    queue = metadata.topology.queue(subject.vhost, subject.name)
    return queue and (queue.uid, queue.online)


def _exchange(metadata: MetadataParts, subject: Subject, _now_ms: int) -> object:
    """The predeclared ones have no uid of their own."""
    exchange = metadata.topology.exchange(subject.vhost, subject.name)
    return exchange and (exchange.uid, metadata.vhosts.uid_of(subject.vhost), exchange.name)


class _Row(NamedTuple):
    read: Callable[[MetadataParts, Subject, int], object]
    title: str
    whole: Kind | None = None


_ROWS: Final = {
    Kind.USER: _Row(_user, "user {name!r}"),
    Kind.VHOST: _Row(_vhost, "vhost {vhost!r}"),
    Kind.PERMISSION: _Row(_permission, "the permission of user {name!r} in vhost {vhost!r}"),
    Kind.TOPIC_PERMISSIONS: _Row(
        _topic_permissions, "the set of topic permissions of user {name!r} in vhost {vhost!r}"
    ),
    Kind.TOPIC_PERMISSION: _Row(
        _topic_permission,
        "the topic permission of user {name!r} at exchange {part!r} in vhost {vhost!r}",
        Kind.TOPIC_PERMISSIONS,
    ),
    Kind.USER_LIMITS: _Row(_user_limits, "the set of limits of user {name!r}"),
    Kind.USER_LIMIT: _Row(_user_limit, "limit {part!r} of user {name!r}", Kind.USER_LIMITS),
    Kind.VHOST_LIMITS: _Row(_vhost_limits, "the set of limits of vhost {vhost!r}"),
    Kind.VHOST_LIMIT: _Row(_vhost_limit, "limit {part!r} of vhost {vhost!r}", Kind.VHOST_LIMITS),
    Kind.POLICY: _Row(_policy, "policy {name!r} in vhost {vhost!r}"),
    Kind.OPERATOR_POLICY: _Row(
        partial(_policy, is_operator=True), "operator policy {name!r} in vhost {vhost!r}"
    ),
    Kind.PARAMETER: _Row(_parameter, "{part} {name!r} in vhost {vhost!r}"),
    Kind.GLOBAL_PARAMETER: _Row(_parameter, "global parameter {name!r}"),
    Kind.TRACE_RULE: _Row(_trace_rule, "trace rule {name!r} in vhost {vhost!r}"),
    Kind.QUEUE: _Row(_queue, "queue {name!r} in vhost {vhost!r}"),
    Kind.EXCHANGE: _Row(_exchange, "exchange {name!r} in vhost {vhost!r}"),
}
