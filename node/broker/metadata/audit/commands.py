"""The commands of the audit trail (`Behaviour.RELEASE_1_0`). An actor and a detail are prefixes of the next command."""

from collections.abc import Iterable
from functools import lru_cache
from typing import Final, NamedTuple

from node.broker.metadata import changes
from node.broker.metadata.changes import NO_COUNT, ChangeKind, Parts
from node.broker.metadata.records import QueueRecord
from node.broker.topics.subscriptions import SESSION_QUEUE_PREFIX, SHARE_QUEUE_PREFIX

TEXT_SIZE_MAX: Final = 500
"""Characters of each field. A request's text may quote an argument of a megabyte."""
NO_SESSION: Final = 0
"""No session has this number, so closing it is a no-op command."""
PREFIX_COMMAND_KINDS: Final = (ChangeKind.ACTOR, ChangeKind.DETAIL)
SUBSCRIBER_QUEUE_PREFIXES: Final = (SESSION_QUEUE_PREFIX, SHARE_QUEUE_PREFIX)
ADMINISTRATOR: Final = "administrator"
CACHED_ACTORS_MAX: Final = 256
"""So many stay encoded."""
_SEPARATOR: Final = "\0"
"""Between the texts of a prefix, which are one field, because each declaration has one on each node to decode."""


class Actor(NamedTuple):
    """Who makes a change, and from where. Without a user it is the broker itself.

    Args:
        tag: "administrator" if the user is one. The metadata cannot tell that of a token's or a server's user.
    """

    node: str = ""
    user: str = ""
    address: str = ""
    protocol: str = ""
    connection: str = ""
    tag: str = ""


class Detail(NamedTuple):
    """What the rows that a command changes cannot tell.

    With a `kind`, it describes a change outside the metadata, which is recorded if the command changes no row.

    Args:
        text: the request in words.
        messages: how many the change has affected; `NO_COUNT`: unknown.
    """

    kind: str = ""
    action: str = ""
    vhost: str = ""
    name: str = ""
    text: str = ""
    cause: str = ""
    messages: int = NO_COUNT


@lru_cache(CACHED_ACTORS_MAX)
def actor_prefix(actor: Actor) -> Parts:
    """Only a command that has this prefix is audited."""
    return changes.command(ChangeKind.ACTOR, 0, join_texts(actor))


def detail_prefix(detail: Detail) -> Parts:
    return changes.command(ChangeKind.DETAIL, 0, join_texts(detail[:-1]), detail.messages)


@lru_cache(CACHED_ACTORS_MAX)
def read_actor(joined: str) -> Actor:
    return Actor(*joined.split(_SEPARATOR)[: len(Actor._fields)])


@lru_cache(1)  # all commands of an import have the same
def read_detail(joined: str, messages: int) -> Detail:
    kind, action, vhost, name, text, cause, *_ = (joined + _SEPARATOR * 5).split(_SEPARATOR)
    return Detail(kind, action, vhost, name, text, cause, messages)


def record_external_change(request_id: int, detail: Detail, intent: int = 0) -> Parts:
    """Record a change that was made outside the metadata, in place of its intent if it has one. Reply: None."""
    if intent:
        return detail_prefix(detail) + end_intent(request_id, intent, is_in_doubt=False)
    return detail_prefix(detail) + changes.close_session(request_id, NO_SESSION)


def note_intent(request_id: int, intent: int, detail: Detail) -> Parts:
    """The node is about to make a change outside the metadata (`Behaviour.RELEASE_1_2`). Reply: None."""
    return detail_prefix(detail) + changes.command(ChangeKind.NOTE_INTENT, request_id, intent)


def end_intent(request_id: int, intent: int, *, is_in_doubt: bool) -> Parts:
    """Drop an intent of this node. If its outcome is in doubt, it becomes a record. Reply: None."""
    return changes.command(ChangeKind.END_INTENT, request_id, intent, is_in_doubt)


def drop_archived(request_id: int, stream: int, last_id: int) -> Parts:
    """A stream has the records of its outbox up to this one. Reply: None."""
    return changes.command(ChangeKind.DROP_ARCHIVED, request_id, stream, last_id)


def note_displaced(request_id: int, stream: int, until_ms: int) -> Parts:
    """A section is about to lose its records up to this time (`Behaviour.RELEASE_1_1`). Reply: None."""
    return changes.command(ChangeKind.NOTE_DISPLACED, request_id, stream, until_ms)


def drop_sections(request_id: int, before_ms: int) -> Parts:
    """Free the sections that have had no record since then (`Behaviour.RELEASE_1_1`). Reply: None."""
    return changes.command(ChangeKind.DROP_SECTIONS, request_id, before_ms)


def delete_ended_queue(request_id: int, record: QueueRecord, messages: int | None = None) -> Parts:
    """`changes.delete_queue` for one that its group has ended. Whoever has noticed that is not the actor."""
    causes = ["auto-delete"] * record.auto_delete + ["x-expires"] * bool(record.settings.expires_ms)
    if record.name.startswith(SUBSCRIBER_QUEUE_PREFIXES):
        causes = ["its subscribers are gone"]
    detail = Detail(cause=" or ".join(causes) or "it had ended in its shard")
    detail = detail if messages is None else detail._replace(messages=messages)
    return actor_prefix(Actor()) + detail_prefix(detail) + changes.delete_queue(request_id, record.uid)


def join_texts(texts: Iterable[str]) -> str:
    """A name from JSON may have a lone surrogate, which no command can carry."""
    text = _SEPARATOR.join([each[:TEXT_SIZE_MAX].replace(_SEPARATOR, r"\x00") for each in texts])
    try:
        text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        return text.encode("utf-8", "backslashreplace").decode()
    return text
