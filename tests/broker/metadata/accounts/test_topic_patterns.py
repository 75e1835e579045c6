"""Variables in topic permissions mean their text, and cost no compilation for each value."""

import random
import re

import pytest

from node.broker.metadata import changes
from node.broker.metadata.accounts import permissions, topic_patterns
from node.broker.metadata.accounts.permissions import allows, automaton_of, expand_variables
from node.broker.metadata.accounts.topic_patterns import allows_key
from tests.broker.metadata.driver import MetadataDriver
from tests.sweeps import sweep

OWN = r"^devices\.{client_id}\."


def may(pattern, key, client_id, *, action="write", user="u"):
    return allows_key(pattern, action, key, user=user, vhost="/", client_id=client_id)


def some_pattern(rng, depth=0):
    def item():
        kind = rng.random()
        if kind < 0.3:
            return rng.choice(["{client_id}", "{username}"])
        if kind < 0.45:
            return rng.choice(["^", "$", r"\b", r"\z"])
        if kind < 0.55 and depth < 2:
            return rng.choice(["(?=", "(?!", "(?<=", "(?<!"]) + some_pattern(rng, 2) + ")"
        is_group = kind < 0.7 and depth < 2
        body = f"({some_pattern(rng, depth + 1)})" if is_group else rng.choice(["a", r"\.", ".", "[^.]"])
        return body + rng.choice(["", "", "*", "+", "?", "{2}", "{1,2}", "{2,}"])

    return "|".join("".join(item() for _ in range(rng.randint(1, 3))) for _ in range(rng.choice([1, 1, 2])))


@pytest.mark.parametrize("seed", sweep(range(5), sample=range(2)))
def test_a_variable_matches_as_the_dfa_of_its_escaped_text_does(seed):
    rng, results = random.Random(seed), set()
    for _ in range(40):
        pattern = some_pattern(rng) + "{client_id}" * (rng.random() < 0.5)
        client_id, user = rng.choice(["a", "aa", "a.b", ".*"]), rng.choice(["b", "ab", "é"])
        dfa = automaton_of(expand_variables(pattern, user, "/").replace("{client_id}", re.escape(client_id)))
        for _ in range(25):
            key = "".join(rng.choices(["a", "b", ".", "\n", client_id, user], k=rng.randrange(6)))
            results.add(dfa.matches(key))
            assert may(pattern, key, client_id, user=user) == dfa.matches(key), (
                pattern,
                key,
                client_id,
                user,
            )
    assert results == {True, False}


@pytest.mark.parametrize("client_id", ["a.b", ".*", "x|", "{username}", "{0}", r"\E", "[", "\U0010fffb", "A"])
@pytest.mark.parametrize("pattern", [OWN, f"(?i){OWN}", r"^\Qdevices.{client_id}.\E", OWN + "{username}?"])
def test_an_id_matches_only_itself(pattern, client_id):
    others = ["devices.axb.", "devices.u.", "devices.a.", "devices..", "devices.x."]
    assert may(pattern, f"devices.{client_id}.", client_id)
    assert not any(may(pattern, key, client_id) for key in others)


def test_a_user_name_cannot_pose_as_the_variable():
    for pattern in ("^{username}$|^x{client_id}", "(?i)^{username}$|^x{client_id}"):
        assert not may(pattern, "id", "id", user="{client_id}")
        assert may(pattern, "{client_id}", "id", user="{client_id}")


@pytest.mark.parametrize("client_id", ["*", "#", "a.*", "*.b"])
def test_an_id_that_is_a_wildcard_subscribes_to_nothing(client_id):
    assert not may(r"^devices\.{client_id}", f"devices.{client_id}", client_id, action="read")
    assert may(OWN + "|^public$", "public", client_id, action="read")
    assert may(OWN, "devices.a*.#", "a*", action="read")


@pytest.mark.parametrize(
    "pattern", ["^[{client_id}x]", "^(?>{client_id})", "(?#{client_id})", "({client_id}"]
)
def test_a_pattern_in_which_the_id_cannot_be_matched_allows_nothing(pattern):
    assert not may(pattern, "a", "a")


def test_without_a_client_id_a_pattern_means_what_its_expanded_text_means():
    patterns = [
        OWN,
        "(?i)^{username}$",
        "^{username}?$",
        "^[{username}]$",
        "^[^{username}]+$",
        "^{username}.++",
    ]
    for pattern in patterns:
        for key in ("devices.{client_id}.", "devices.a.", "AB", "ab", "a", "abc", ""):
            assert may(pattern, key, None, user="ab") == allows(expand_variables(pattern, "ab", "/"), key)


def test_the_steps_for_one_key_are_bounded():
    key = "a" + ".b" * 30_000
    assert may(r"^{client_id}\..*$", key, "a")
    assert not may(r"^{client_id}(\.b)*$", key, "a")
    assert may(r"^{username}(\.b)*$", key, None, user="a"), "a DFA takes over"


def test_many_ids_and_users_share_one_reading_of_the_pattern():
    driver = MetadataDriver()
    pattern = r"^(in|out)\.{username}\.{client_id}\.[^.]+$"
    for user in "uv":
        driver.run(changes.add_user(1, user, b"", b""))
        driver.run(changes.set_topic_permission(1, user, "/", "amq.topic", pattern, ""))
    caches = (topic_patterns._read_template, permissions._matcher)
    before = sum(cache.cache_info().misses for cache in caches)
    for user, client_id in zip("uv" * 100, map(str, range(200)), strict=True):
        keys = [f"in.{user}.{client_id}.x", f"in.{user}.{client_id}0.x"]
        error = driver.machine.accounts.check_topic(
            user, "/", "write", "amq.topic", keys, client_id=client_id
        )
        assert f"topic '{keys[1]}'" in error.text
    assert sum(cache.cache_info().misses for cache in caches) <= before + 1


@pytest.mark.parametrize("pattern", [r"^a\.b-c", r"^a[.]b\-c$", r"^a\.b-c.*", "^a.b-c", "^" + "a" * 255])
def test_a_prefix_that_needs_no_compilation_matches_as_its_dfa_does(pattern):
    for name in ("a.b-c", "a.b-c\n", "a.b-cd", "axb-c", "xa.b-c", "a", "", "a" * 255):
        assert allows(pattern, name) == automaton_of(pattern).matches(name)
