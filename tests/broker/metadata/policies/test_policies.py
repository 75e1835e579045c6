"""Policies change the effective arguments of queues and exchanges, at once, and nothing else."""

import random
from typing import Any

import pytest

from node.broker.metadata import changes
from node.broker.metadata.effects import PolicyChanged
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord, Scope
from node.broker.queue_arguments import Settings
from node.broker.regex.compiler import compile_pattern
from node.errors import PreconditionFailed
from tests.broker.metadata.driver import NODE, MetadataDriver, message
from tests.counting import counted

REQUEST_ID = 1


def put(
    driver: MetadataDriver, name: str, definition: dict[str, Any], pattern: str = "", **more: Any
) -> list[str]:
    """Set a policy; returns the names of the queues that may follow other arguments."""
    command = changes.set_policy(REQUEST_ID, "/", name, pattern=pattern, definition=definition, **more)
    return affected(driver, driver.one(command))


def clear(driver: MetadataDriver, name: str, **more: Any) -> list[str]:
    return affected(driver, driver.one(changes.clear_policy(REQUEST_ID, "/", name, **more)))


def affected(driver: MetadataDriver, reply: Any) -> list[str]:
    """The queues that a policy is or was for."""
    assert isinstance(reply, PolicyChanged), reply
    return [
        record.name
        for record in driver.machine.topology.queues("/")
        if any(policy.applies_to(record.type, record.name) for policy in reply.policies)
    ]


def settings(driver: MetadataDriver, name: str) -> Settings:
    record = driver.machine.topology.queue("/", name)
    assert record is not None
    return record.settings


def test_policy_applies_to_matching_queues() -> None:
    """Those that are there and those that come. What a queue was declared with stays."""
    driver = MetadataDriver()
    record = driver.queue("orders.eu")
    driver.queue("other")
    assert put(driver, "p", {"max-length": 5}, "^orders") == ["orders.eu"]
    assert record.arguments == {}
    assert driver.queue("orders.us").settings.length_max == 5
    assert [settings(driver, name).length_max for name in ("orders.eu", "other")] == [5, -1]
    assert clear(driver, "p") == ["orders.eu", "orders.us"]
    assert settings(driver, "orders.eu").length_max == -1


def test_each_change_of_effective_arguments_raises_the_revision() -> None:
    """So the group of a queue can decide which of two nodes has the newer metadata."""
    driver = MetadataDriver()
    driver.queue("q")
    revisions = [driver.machine.revision]
    for command in (
        changes.set_policy(REQUEST_ID, "/", "p", pattern="", definition={"max-length": 5}),
        changes.set_policy(REQUEST_ID, "/", "p", pattern="", definition={"max-length": 6}),
        changes.clear_policy(REQUEST_ID, "/", "p"),
        changes.set_limits(REQUEST_ID, Scope.VHOST, "/", {"max-stored-bytes": 5}),
        changes.set_limits(REQUEST_ID, Scope.VHOST, "/", {"max-stored-bytes": None, "max-queues": 5}),
        changes.set_limits(REQUEST_ID, Scope.VHOST, "/", {"max-stored-bytes": 5}),
        changes.set_limits(REQUEST_ID, Scope.VHOST, "/", {"max-stored-bytes": None, "max-queues": None}),
        changes.change_queue(REQUEST_ID, "/", "q", {"x-max-length": 5}),
    ):
        driver.run(command)
        revisions.append(driver.machine.revision)
    assert revisions == sorted(set(revisions))


def test_change_takes_no_longer_with_more_queues() -> None:
    """Else the clients of every node would wait. A queue's policy is resolved lazily."""
    driver = MetadataDriver()
    records = [driver.queue(f"q{number}") for number in range(20)]
    rows = len(driver.machine.checkpoint(full=True))
    driver.machine.checkpoint(full=False)
    put(driver, "p", {"max-length": 5})
    assert len(driver.machine.checkpoint(full=False)) == 2  # the policy, and the revision
    assert len(driver.machine.checkpoint(full=True)) == rows + 1
    assert {record.settings.length_max for record in records} == {5}


def _lines_to_resolve(records: list[QueueRecord]) -> float:
    """For each queue."""
    with counted() as work:
        for record in records:
            assert record.policy is not None
    return work.lines / len(records)


def _tenants(driver: MetadataDriver, pattern: str) -> list[QueueRecord]:
    for number in range(100):
        put(driver, f"tenant{number}", {"max-length": 5}, pattern.format(number))
    return [driver.queue(f"tenant{number}.jobs.{number}") for number in range(100)]


def test_change_costs_a_queue_one_match_however_many_policies_there_are() -> None:
    """These patterns require no text that tells them apart."""
    driver = MetadataDriver()
    records = _tenants(driver, "^[st]enant{}[.:]")
    _lines_to_resolve(records)
    put(driver, "other", {"max-length": 5}, "^[xy]", priority=1)
    assert _lines_to_resolve(records) < 60
    put(driver, "tenant7", {"max-length": 6}, "^[st]enant7[.:]")
    clear(driver, "other")
    assert _lines_to_resolve(records) < 100


@pytest.mark.parametrize("pattern", ["^tenant{}\\.", "tenant{}\\.", "\\.{}$", "^tenant{}\\.(jobs|mail)"])
def test_search_of_all_policies_skips_those_whose_text_a_name_lacks(pattern: str) -> None:
    """It is needed after a start, and when the policy of a queue is deleted."""
    driver = MetadataDriver()
    records = _tenants(driver, pattern)
    put(driver, "all", {"max-length": 1}, priority=1)
    _lines_to_resolve(records)
    clear(driver, "all")
    assert _lines_to_resolve(records) < 200


@pytest.mark.parametrize("share", [1, 0.2])
@pytest.mark.parametrize("seed", range(5))
def test_policy_lookup_is_current_after_each_change(seed: int, share: float) -> None:
    """Whatever the lookup has cached. It is asked after this share of the changes."""
    rng = random.Random(seed)
    driver = MetadataDriver()
    for name in ("a", "ab", "abc", "b"):
        driver.queue(name)
    for _ in range(60):
        policy, is_operator = rng.choice("pqr"), rng.random() < 0.3
        if rng.random() < 0.3:
            driver.one(changes.clear_policy(REQUEST_ID, "/", policy, is_operator=is_operator))
        else:
            how = {"priority": rng.choice((0, 1)), "is_operator": is_operator}
            put(
                driver,
                policy,
                {"max-length": rng.choice((1, 2))},
                rng.choice(("a", "b", "^ab", "c$")),
                **how,
            )
        for record in [each for each in driver.machine.topology.queues("/") if rng.random() < share]:
            expected = [
                min(
                    [each for each in of_kind if each.applies_to(record.type, record.name)],
                    key=lambda each: each.rank,
                    default=None,
                )
                for of_kind in (
                    driver.machine.policies.in_vhost("/", is_operator=kind) for kind in (False, True)
                )
            ]
            assert [record.policy, record.operator_policy] == expected


def test_highest_priority_wins_then_the_oldest() -> None:
    """One policy applies; it is not merged with others."""
    driver = MetadataDriver()
    driver.queue("q")
    put(driver, "old", {"max-length": 1})
    put(driver, "new", {"max-length": 2})
    assert settings(driver, "q").length_max == 1
    put(driver, "high", {"message-ttl": 3}, priority=1)
    assert (settings(driver, "q").length_max, settings(driver, "q").ttl_ms) == (-1, 3)
    put(driver, "low", {"max-length": 4}, priority=-1)
    clear(driver, "high")
    clear(driver, "old")
    assert settings(driver, "q").length_max == 2


@pytest.mark.parametrize(
    ("argument", "policy", "operator", "effective_arguments"),
    [(9, 5, None, 5), (3, 5, None, 3), (None, 9, 7, 7), (None, 5, 7, 5), (9, None, 7, 7), (2, 5, 7, 2)],
)
def test_lowest_limit_wins(
    argument: int | None, policy: int | None, operator: int | None, effective_arguments: int
) -> None:
    """Arguments, policy and operator policy each bound the queue."""
    driver = MetadataDriver()
    driver.queue("q", arguments={} if argument is None else {"x-max-length": argument})
    if policy is not None:
        put(driver, "p", {"max-length": policy})
    if operator is not None:
        put(driver, "o", {"max-length": operator}, is_operator=True)
    assert settings(driver, "q").length_max == effective_arguments


def test_no_limit_is_above_every_limit() -> None:
    """A delivery limit of -1 means none, and does not lift that of the operator."""
    driver = MetadataDriver()
    driver.queue("q", arguments={"x-delivery-limit": -1})
    put(driver, "o", {"delivery-limit": 5}, is_operator=True)
    assert settings(driver, "q").delivery_limit == 5


def test_argument_wins_over_a_policy_unless_it_is_a_limit() -> None:
    """A policy fills in what the queue does not say itself."""
    driver = MetadataDriver()
    driver.queue("q", arguments={"x-dead-letter-exchange": "mine"})
    put(driver, "p", {"dead-letter-exchange": "yours", "dead-letter-routing-key": "k"})
    effective = settings(driver, "q")
    assert (effective.dead_letter_exchange, effective.dead_letter_routing_key) == ("mine", "k")


def test_apply_to_selects_the_kind_of_entity() -> None:
    """Classic queues, quorum queues and exchanges are told apart."""
    driver = MetadataDriver()
    driver.queue("c")
    driver.queue("q", arguments={"x-queue-type": "quorum"})
    assert put(driver, "p", {"max-length": 1}, apply_to="classic_queues") == ["c"]
    assert put(driver, "p", {"max-length": 1}, apply_to="quorum_queues") == ["c", "q"]
    assert put(driver, "p", {"max-length": 1}, apply_to="exchanges") == ["q"]


def test_exchange_gets_its_alternate_by_policy() -> None:
    """At once, also where a route was cached; an argument wins."""
    driver = MetadataDriver()
    driver.queue("q")
    for name in ("spare", "other"):
        driver.exchange(name, "fanout")
    driver.exchange("e")
    driver.exchange("own", arguments={"alternate-exchange": "other"})
    driver.bind("spare", "q")
    assert driver.route("e", "k") == []
    put(driver, "p", {"alternate-exchange": "spare"}, "^(e|own|late)$", apply_to="exchanges")
    driver.exchange("late")
    assert [driver.route(name, "k") for name in ("e", "late", "own")] == [["q"], ["q"], []]
    clear(driver, "p")
    assert driver.route("e", "k") == []
    assert driver.machine.topology.route("/", "e", "k", message()) == ()


def test_policies_are_saved_with_what_they_changed() -> None:
    """A copy of the rows is the same in all that can be seen, and so is the revision."""
    driver, store = MetadataDriver(), dict[bytes, bytes | None]()
    driver.queue("q", arguments={"x-max-length": 9})
    driver.exchange("e")
    put(driver, "p", {"max-length": 5, "alternate-exchange": "a"}, priority=-7)
    put(driver, "o", {"max-length": 4}, is_operator=True)
    assert driver.one(changes.set_parameter(REQUEST_ID, "/", "shovel", "s", {"a": [1]})) is True
    store.update(driver.machine.checkpoint(full=False))
    copy = MetadataMachine(NODE)
    copy.restore([(key, value) for key, value in store.items() if value is not None])
    assert copy.revision == driver.machine.revision
    queues = [machine.topology.queue("/", "q") for machine in (copy, driver.machine)]
    assert [queue.settings.length_max for queue in queues if queue is not None] == [4, 4]
    exchanges = [machine.topology.exchange("/", "e") for machine in (copy, driver.machine)]
    assert [exchange.alternate for exchange in exchanges if exchange is not None] == ["a", "a"]
    assert copy.checksums(0, 100) == driver.machine.checksums(0, 100)
    assert copy.parameters.in_vhost("/") == driver.machine.parameters.in_vhost("/")


def test_deleting_a_vhost_deletes_its_policies() -> None:
    """One with the same name begins without them."""
    driver = MetadataDriver()
    rows = len(driver.machine.checkpoint(full=True))
    driver.run(changes.add_vhost(0, "v"))
    driver.run(changes.set_policy(0, "v", "p", pattern="", definition={"max-length": 1}))
    driver.run(changes.set_parameter(0, "v", "c", "n", 1))
    driver.run(changes.delete_vhost(0, "v"), changes.add_vhost(0, "v"))
    assert driver.machine.policies.in_vhost("v", is_operator=False) == []
    assert driver.machine.parameters.in_vhost("v") == []
    assert driver.queue("q", vhost="v").settings.length_max == -1
    assert len(driver.machine.checkpoint(full=True)) == rows + 2


@pytest.mark.parametrize(
    ("wrong", "text"),
    [
        ({"definition": {"max-lenght": 1}}, '[{<<"max-lenght">>,1}] are not recognised policy settings'),
        ({"definition": {"max-length": -1}}, "-1 is not a valid maximum length"),
        ({"definition": {"max-priority": 3}}, '[{<<"max-priority">>,3}] are not recognised policy settings'),
        ({"definition": {}}, "no policy provided"),
        ({"apply_to": "all queues"}, "apply-to 'all queues' unrecognised; there are all, queues"),
        ({"priority": 1 << 40}, "1099511627776 is not a valid priority"),
        (
            {"definition": {"dead-letter-exchange": "d"}, "is_operator": True},
            '[{<<"dead-letter-exchange">>,<<"d">>}] are not recognised policy settings',
        ),
    ],
)
def test_invalid_policy_is_never_logged(wrong: dict[str, Any], text: str) -> None:
    """The builder raises 406."""
    with pytest.raises(PreconditionFailed) as refused:
        changes.set_policy(REQUEST_ID, "/", "p", **{"pattern": "", "definition": {"max-length": 1}, **wrong})
    assert text in refused.value.text


def test_policy_with_a_damaged_pattern_changes_nothing() -> None:
    """Else each session that reads the settings of a queue would fail."""
    driver = MetadataDriver()
    command = b"".join(changes.set_policy(REQUEST_ID, "/", "p", pattern="", definition={"max-length": 1}))
    table = compile_pattern("")
    assert driver.error((command.replace(table, bytes(len(table))),)).startswith("406 damaged pattern")
    assert driver.machine.policies.in_vhost("/", is_operator=False) == []


def test_missing_entities_give_404() -> None:
    """404, and nothing changes."""
    driver = MetadataDriver()
    command = changes.set_policy(REQUEST_ID, "v", "p", pattern="", definition={"max-length": 1})
    assert driver.error(command) == "404 no vhost 'v'"
    assert driver.error(changes.clear_policy(REQUEST_ID, "/", "p")) == "404 no policy 'p' in vhost '/'"
    assert driver.error(changes.clear_parameter(REQUEST_ID, "/", "c", "n")).startswith("404 no parameter 'n'")
