"""Warns of a tag that gives no right, and of the rights that a replacement of tags or permissions takes away."""

from collections.abc import Iterator, Mapping, Sequence

from node.broker.metadata.records import ExchangeRecord, TopicPermission
from node.management.effects.names import nearest_name
from node.user_tags import KNOWN_TAGS


def warn_of_tags(*, before: Sequence[str], after: Sequence[str]) -> Iterator[str]:
    """An unknown tag is allowed, because it may be a label, or mean something to an HTTP service."""
    if lost := [tag for tag in before if tag not in after]:
        yield f"the new tags replace the old ones, so the user no longer has {', '.join(lost)}"
    for tag in after:
        if tag not in KNOWN_TAGS and tag not in before:
            meant = nearest_name(tag, KNOWN_TAGS)
            advice = f"did you mean {meant}?" if meant else f"Warren knows {', '.join(KNOWN_TAGS)}"
            yield f"the tag {tag!r} gives no right: {advice}"


def warn_of_topic_permission(
    before: TopicPermission | None, after: TopicPermission, exchange: ExchangeRecord | None
) -> Iterator[str]:
    """A user without one may use all routing keys."""
    if exchange is None:
        yield "it has no effect until a topic exchange of that name is declared"
    elif exchange.type in ("direct", "fanout", "headers"):
        yield f"it has no effect: it needs a topic exchange, and that is a {exchange.type} exchange"
    elif before is not None:
        yield from warn_of_lost_rights(before=before._asdict(), after=after._asdict())
    else:
        for right, pattern in after._asdict().items():
            if not pattern:
                yield f"the user may no longer {right} with any key there: the pattern '.*' allows all"


def warn_of_lost_rights(*, before: Mapping[str, str], after: Mapping[str, str]) -> Iterator[str]:
    """Both have the patterns by the names of the rights."""
    for right, pattern in before.items():
        if pattern and not after[right]:
            yield (
                f"the user may no longer {right}: a change replaces all patterns, "
                f"and the one for {right} was {pattern!r}"
            )
