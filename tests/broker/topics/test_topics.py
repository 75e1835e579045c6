"""MQTT's topics and filters. The trees are compared with a model that tries every pair."""

import random
import tracemalloc

import pytest

from node.broker.topics.filter_trie import FilterTrie
from node.broker.topics.names import (
    binding_key_of,
    is_valid_filter,
    matches,
    routing_key_of,
    split_share,
    topic_of,
)
from node.broker.topics.topic_tree import TopicTree
from tests.sweeps import sweep

LEVELS = ["a", "a", "b", "ab", "a.b", "", "$s", "*", "é"]


def model_matches(topic_filter, topic):
    def rest_matches(wanted, levels):
        if wanted == ["#"]:
            return True
        if not wanted or not levels:
            return wanted == levels
        return wanted[0] in ("+", levels[0]) and rest_matches(wanted[1:], levels[1:])

    is_hidden = topic[0] == "$" and topic_filter[0] in "+#"
    return not is_hidden and rest_matches(topic_filter.split("/"), topic.split("/"))


def some_topic(rng, levels):
    return "/".join(rng.choices(levels, k=rng.randint(1, 5))) or "/"


def some_filter(rng, levels):
    chosen = rng.choices([*levels, "+", "+"], k=rng.randint(0, 4))
    return "/".join(chosen + ["#"] * (rng.random() < 0.4)) or "#"


def in_order(topics):
    return sorted(topics, key=lambda topic: topic.split("/"))


@pytest.mark.parametrize("seed", sweep(range(20), sample=range(7)))
def test_the_trie_finds_the_filters_that_the_model_finds(seed):
    rng = random.Random(seed)
    levels = rng.sample(LEVELS, rng.randint(1, 4))
    trie, model = FilterTrie(), {}
    for step in range(200):
        topic_filter, key = some_filter(rng, levels), rng.randrange(3)
        if rng.random() < (0.7 if step < 100 else 0.1):
            assert trie.add(topic_filter, key, (topic_filter, step)) == (topic_filter not in model)
            model.setdefault(topic_filter, {})[key] = (topic_filter, step)
        else:
            if model and rng.random() < 0.9:
                topic_filter = rng.choice(list(model))
            is_last = list(model.get(topic_filter, ())) == [key]
            assert trie.remove(topic_filter, key) == is_last
            model.get(topic_filter, {}).pop(key, None)
            if is_last:
                del model[topic_filter]
        topic = some_topic(rng, levels)
        expected = [each for each in model if model_matches(each, topic)]
        assert [each for each in model if matches(each, topic)] == expected
        found = sorted(sorted(values.items()) for values in trie.matching(topic))
        assert found == sorted(sorted(model[each].items()) for each in expected)
        assert len(trie) == len(model)
    assert sorted(trie.filters()) == sorted(model)


def matching(tree, topic_filter, after=""):
    return [(topic, value) for topic, value in tree.scan(topic_filter, after) if value is not None]


def changing_trees(rng, levels):
    tree, model = TopicTree(), {}
    for step in range(120):
        topic = some_topic(rng, levels)
        if rng.random() < (0.8 if step < 60 else 0.2):
            tree.put(topic, step)
            model[topic] = step
        else:
            if model and rng.random() < 0.9:
                topic = rng.choice(list(model))
            assert tree.pop(topic) == model.pop(topic, None)
        assert (len(tree), tree.get(topic)) == (len(model), model.get(topic))
        yield tree, model


@pytest.mark.parametrize("seed", sweep(range(20), sample=range(7)))
def test_the_tree_finds_the_topics_that_the_model_finds_from_any_position(seed):
    rng = random.Random(seed)
    levels = rng.sample(LEVELS, rng.randint(1, 4))
    for tree, model in changing_trees(rng, levels):
        topic_filter, after = some_filter(rng, levels), some_topic(rng, levels)
        expected = [(t, model[t]) for t in in_order(model) if model_matches(topic_filter, t)]
        assert matching(tree, topic_filter) == expected
        later = [item for item in expected if item[0].split("/") > after.split("/")]
        assert matching(tree, topic_filter, after) == later
        assert list(tree.items()) == [(topic, model[topic]) for topic in in_order(model)]


@pytest.mark.parametrize("seed", range(10))
def test_a_scan_resumes_after_any_step_and_its_steps_depend_only_on_the_content(seed):
    rng = random.Random(seed)
    levels = rng.sample(LEVELS, rng.randint(1, 4))
    for tree, model in changing_trees(rng, levels):
        rebuilt = TopicTree()
        for topic in rng.sample(list(model), len(model)):
            rebuilt.put(topic, model[topic])
        topic_filter, steps = some_filter(rng, levels), []
        while step := next(rebuilt.scan(topic_filter, steps[-1][0] if steps else ""), None):
            steps.append(step)
        assert steps == list(tree.scan(topic_filter))


@pytest.mark.parametrize("seed", range(10))
def test_the_children_of_a_prefix_are_those_of_the_model(seed):
    rng = random.Random(seed)
    levels = rng.sample(LEVELS, rng.randint(1, 4))
    for tree, model in changing_trees(rng, levels):
        above, after = rng.choices(levels, k=rng.randrange(4)), rng.choice(["", *levels])
        below = [t.split("/")[len(above) :] for t in model if t.split("/")[: len(above)] == above]
        expected = [
            (
                level,
                model.get("/".join([*above, level])),
                sum(rest[0] == level for rest in below if len(rest) > 1),
            )
            for level in sorted({rest[0] for rest in below if rest})
            if not after or level > after
        ]
        assert list(tree.children("/".join(above) if above else None, after)) == expected


def test_paths_as_deep_as_a_packet_allows_need_no_recursion():
    deep = "a/" * 32_000
    trie, tree = FilterTrie(), TopicTree()
    for last in "+#":
        trie.add(deep + last, 1, last)
    for last in "xy":
        tree.put(deep + last, last)
    assert sorted(values[1] for values in trie.matching(deep + "x")) == ["#", "+"]
    assert [value for _, value in matching(tree, deep + "+")] == ["x", "y"]


def test_a_filter_or_topic_of_one_device_takes_under_300_bytes():
    trie, tree, count = FilterTrie(), TopicTree(), 2000
    tracemalloc.start()
    try:
        for number in range(count):
            trie.add(f"devices/sensor-{number}/commands/#", 1, None)
        of_filters = tracemalloc.get_traced_memory()[0]
        for number in range(count):
            tree.put(f"devices/sensor-{number}/state/battery", 1)
        of_topics = tracemalloc.get_traced_memory()[0] - of_filters
    finally:
        tracemalloc.stop()
    assert max(of_filters, of_topics) < 300 * count


def test_filters_are_checked_as_the_specification_says():
    valid = ["#", "+", "/", "a/+/b/#", "+/+", "a b", "$share", "$share/g/#", "$share/g//"]
    invalid = ["", "a#", "#/a", "a/#/", "a+", "+a/b", "a\0", "##", "$share/", "$share/g"]
    invalid += ["$share/g/", "$share//a", "$share/+/a", "$share/g#/a", "$share/g/a#"]
    assert [each for each in valid + invalid if is_valid_filter(each)] == valid
    assert split_share("$share/g/a/+") == ("g", "a/+")
    assert split_share("$shared/g/a") == ("", "$shared/g/a")


def test_topics_and_filters_have_the_keys_that_rabbitmq_gives_them():
    assert routing_key_of("/a/b.c/") == ".a.b.c."
    assert binding_key_of("a/+/#") == "a.*.#"


@pytest.mark.parametrize(
    ("key", "topic"),
    [
        (".a.é.", "/a/é/"),
        ("", "%"),
        ("a+.#\0\n", "a%2B/%23%00%0A"),
        (b"a.\xff", "a/%FF"),
        ("\ud800\uffff", "%ED%A0%80%EF%BF%BF"),
    ],
)
def test_any_routing_key_gives_a_valid_topic(key, topic):
    assert topic_of(key) == topic
