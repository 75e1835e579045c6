"""Lists of MQTT filters as topic permissions."""

import itertools

import pytest

from node.broker.metadata import changes
from node.broker.metadata.accounts.permissions import allows
from node.broker.topics.filter_lists import LIST_SIZE_MAX, FilterEntry, FilterListRule, format_list
from node.errors import PreconditionFailed


def rule(filters: str, client_id: str | None = "c", user: str = "ann") -> FilterListRule:
    return FilterListRule(f"(*MQTT) {filters}", user, "v", client_id)


@pytest.mark.parametrize(
    ("filters", "client_id", "allowed", "forbidden"),
    [
        ("", "c", "", "a"),
        ("#", "c", "a /", "$SYS/a"),
        ("a/b !a/+ a/#", "c", "a a/b a/c/d", "a/c a.b"),
        ("!a/{client_id} a/+", "c", "a/d", "a/c"),
        ("a/c !a/{client_id}", "c", "a/c", "a/d"),
        ("{vhost}/{username}-{client_id}/#", "c.d", "v/ann-c.d/x", "v/ann-c/d v/bob-c.d"),
        ("x a/{client_id} y", "+", "x", "a/b y"),
        ("x a/{username} y", "a#", "x", "a/ann y"),
        ("a/{client_id} y", "c/d", "y", "a/c/d"),
        ("!a/{client_id} a/#", "c/d", "a/c", "a/c/d"),
        ("a/{client_id} y", None, "y", "a/None a/{client_id} a/"),
        ("{client_id}/#", "$SYS", "", "$SYS/broker"),
        ("%7Busername} %21a 100%25", "c", "{username} !a 100%", "ann a"),
        ("a !b/#/c", "c", "", "a"),
    ],
)
def test_the_first_match_decides(filters: str, client_id: str | None, allowed: str, forbidden: str) -> None:
    topics = allowed.split() + forbidden.split()
    assert [topic for topic in topics if rule(filters, client_id).allows(topic)] == allowed.split()


@pytest.mark.parametrize("topic", ["a b", "!a", "a%20b", "{username}", "a\u00a0b\u2003", "é/€"])
def test_any_text_can_be_written(topic: str) -> None:
    assert FilterListRule(format_list([FilterEntry(True, (topic,))]), "ann", "/", "c").allows(topic)


def test_a_head_is_refused_exactly_if_nothing_below_it_is_allowed() -> None:
    def paths(levels: str, depths: range) -> list[str]:
        return ["/".join(each) for depth in depths for each in itertools.product(levels, repeat=depth)]

    filters = [each + end for each in paths("ab+", range(1, 4)) for end in ("", "/#")]
    for topic_filter, head in itertools.product(["#", *filters], paths("ab", range(3))):
        one, head = rule(topic_filter), head and f"{head}/"
        assert one.may_allow_longer(head) == any(one.allows(head + rest) for rest in paths("ab", range(1, 4)))


@pytest.mark.parametrize(
    ("filters", "cause"),
    [
        ("a/#/b", "no topic filter"),
        ("a+", "no topic filter"),
        ("!", "no topic filter"),
        ("long", "longer than"),
    ],
)
def test_an_invalid_list_is_refused(filters: str, cause: str) -> None:
    pattern = "(*MQTT) " + filters.replace("long", "a" * LIST_SIZE_MAX)
    with pytest.raises(PreconditionFailed, match=cause):
        changes.set_topic_permission(0, "ann", "/", "amq.topic", pattern, "")


def test_list_that_is_read_as_a_regular_expression_allows_nothing() -> None:
    assert not allows("(*MQTT) a|.*", "a")
