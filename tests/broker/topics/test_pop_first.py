"""Removing the first topics together leaves the tree that removing each leaves."""

import hypothesis.strategies as st
from hypothesis import given

from node.broker.topics.topic_tree import TopicTree

TOPICS = st.lists(st.sampled_from(["a", "b", "c", ""]), min_size=1, max_size=4).map("/".join).filter(bool)


@given(st.lists(TOPICS, max_size=30), st.integers(0, 12), TOPICS)
def test_first_topics_go_and_the_others_stay_in_order(topics: list[str], count: int, later: str) -> None:
    together: TopicTree[str] = TopicTree()
    singly: TopicTree[str] = TopicTree()
    for topic in topics:
        together.put(topic, topic)
        singly.put(topic, topic)
    first = list(singly.items())[:count]
    for topic, _ in first:
        singly.pop(topic)
    assert together.pop_first(count) == first
    for tree in (together, singly):
        tree.put(later, later)
    assert (len(together), list(together.scan("#"))) == (len(singly), list(singly.scan("#")))
