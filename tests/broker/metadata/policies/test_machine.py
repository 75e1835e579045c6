"""Policies alter what is in force for queues and exchanges, at once, and nothing else."""

import random
from typing import Any

import pytest

from node.broker.metadata import changes
from node.broker.metadata.effects import PolicyChanged
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Scope
from node.broker.queue_arguments import Settings
from node.broker.regex.compiler import compile_pattern
from node.errors import PreconditionFailed
from tests.broker.metadata.driver import NODE, Topology, message

REQUEST_ID = 1


def put(
    topology: Topology, name: str, definition: dict[str, Any], pattern: str = "", **more: Any
) -> list[str]:
    """Set a policy; returns the names of the queues that may follow other arguments."""
    made = changes.set_policy(REQUEST_ID, "/", name, pattern=pattern, definition=definition, **more)
    return concerned(topology, topology.one(made))


def clear(topology: Topology, name: str, **more: Any) -> list[str]:
    return concerned(topology, topology.one(changes.clear_policy(REQUEST_ID, "/", name, **more)))


def concerned(topology: Topology, reply: Any) -> list[str]:
    """The queues that a policy is or was for."""
    assert isinstance(reply, PolicyChanged), reply
    return [
        record.name
        for record in topology.machine.topology.queues("/")
        if any(policy.applies_to(record.type, record.name) for policy in reply.policies)
    ]


def settings(topology: Topology, name: str) -> Settings:
    record = topology.machine.topology.queue("/", name)
    assert record is not None
    return record.settings


def test_policy_is_for_the_queues_that_match() -> None:
    """Those that are there and those that come. What a queue was declared with stays."""
    topology = Topology()
    record = topology.queue("orders.eu")
    topology.queue("other")
    assert put(topology, "p", {"max-length": 5}, "^orders") == ["orders.eu"]
    assert record.arguments == {}
    assert topology.queue("orders.us").settings.length_max == 5
    assert [settings(topology, name).length_max for name in ("orders.eu", "other")] == [5, -1]
    assert clear(topology, "p") == ["orders.eu", "orders.us"]
    assert settings(topology, "orders.eu").length_max == -1


def test_each_change_of_what_is_in_force_raises_the_revision() -> None:
    """So the group of a queue can tell which of two nodes knows the newer metadata."""
    topology = Topology()
    topology.queue("q")
    revisions = [topology.machine.revision]
    for made in (
        changes.set_policy(REQUEST_ID, "/", "p", pattern="", definition={"max-length": 5}),
        changes.set_policy(REQUEST_ID, "/", "p", pattern="", definition={"max-length": 6}),
        changes.clear_policy(REQUEST_ID, "/", "p"),
        changes.set_limits(REQUEST_ID, Scope.VHOST, "/", {"max-stored-bytes": 5}),
        changes.set_limits(REQUEST_ID, Scope.VHOST, "/", {"max-stored-bytes": None, "max-queues": 5}),
        changes.set_limits(REQUEST_ID, Scope.VHOST, "/", {"max-stored-bytes": 5}),
        changes.set_limits(REQUEST_ID, Scope.VHOST, "/", {"max-stored-bytes": None, "max-queues": None}),
        changes.change_queue(REQUEST_ID, "/", "q", {"x-max-length": 5}),
    ):
        topology.run(made)
        revisions.append(topology.machine.revision)
    assert revisions == sorted(set(revisions))


def test_change_takes_no_longer_with_more_queues() -> None:
    """Else the clients of every node would wait. Which policy counts for a queue is found when somebody asks."""
    topology = Topology()
    records = [topology.queue(f"q{number}") for number in range(20)]
    rows = len(topology.machine.checkpoint(full=True))
    topology.machine.checkpoint(full=False)
    put(topology, "p", {"max-length": 5})
    assert len(topology.machine.checkpoint(full=False)) == 2  # the policy, and the revision
    assert len(topology.machine.checkpoint(full=True)) == rows + 1
    assert {record.settings.length_max for record in records} == {5}


@pytest.mark.parametrize("seed", range(5))
def test_policy_that_counts_is_the_first_that_matches_after_each_change(seed: int) -> None:
    """Whatever was asked before."""
    rng = random.Random(seed)
    topology = Topology()
    for name in ("a", "ab", "abc", "b"):
        topology.queue(name)
    for _ in range(60):
        policy, is_operator = rng.choice("pqr"), rng.random() < 0.3
        if rng.random() < 0.3:
            topology.one(changes.clear_policy(REQUEST_ID, "/", policy, is_operator=is_operator))
        else:
            how = {"priority": rng.choice((0, 1)), "is_operator": is_operator}
            put(
                topology,
                policy,
                {"max-length": rng.choice((1, 2))},
                rng.choice(("a", "b", "^ab", "c$")),
                **how,
            )
        for record in topology.machine.topology.queues("/"):
            expected = [
                min(
                    [each for each in of_kind if each.applies_to(record.type, record.name)],
                    key=lambda each: each.rank,
                    default=None,
                )
                for of_kind in (
                    topology.machine.policies.in_vhost("/", is_operator=kind) for kind in (False, True)
                )
            ]
            assert [record.policy, record.operator_policy] == expected


def test_highest_priority_counts_then_the_oldest() -> None:
    """One policy counts, and it is not mixed with others."""
    topology = Topology()
    topology.queue("q")
    put(topology, "old", {"max-length": 1})
    put(topology, "new", {"max-length": 2})
    assert settings(topology, "q").length_max == 1
    put(topology, "high", {"message-ttl": 3}, priority=1)
    assert (settings(topology, "q").length_max, settings(topology, "q").ttl_ms) == (-1, 3)
    put(topology, "low", {"max-length": 4}, priority=-1)
    clear(topology, "high")
    clear(topology, "old")
    assert settings(topology, "q").length_max == 2


@pytest.mark.parametrize(
    ("argument", "policy", "operator", "effective_arguments"),
    [(9, 5, None, 5), (3, 5, None, 3), (None, 9, 7, 7), (None, 5, 7, 5), (9, None, 7, 7), (2, 5, 7, 2)],
)
def test_lowest_limit_counts(
    argument: int | None, policy: int | None, operator: int | None, effective_arguments: int
) -> None:
    """Arguments, policy and operator policy each bound the queue."""
    topology = Topology()
    topology.queue("q", arguments={} if argument is None else {"x-max-length": argument})
    if policy is not None:
        put(topology, "p", {"max-length": policy})
    if operator is not None:
        put(topology, "o", {"max-length": operator}, is_operator=True)
    assert settings(topology, "q").length_max == effective_arguments


def test_no_limit_is_above_every_limit() -> None:
    """A delivery limit of -1 means none, and does not lift that of the operator."""
    topology = Topology()
    topology.queue("q", arguments={"x-delivery-limit": -1})
    put(topology, "o", {"delivery-limit": 5}, is_operator=True)
    assert settings(topology, "q").delivery_limit == 5


def test_argument_counts_where_there_is_no_lower_value() -> None:
    """A policy fills in what the queue does not say itself."""
    topology = Topology()
    topology.queue("q", arguments={"x-dead-letter-exchange": "mine"})
    put(topology, "p", {"dead-letter-exchange": "yours", "dead-letter-routing-key": "k"})
    found = settings(topology, "q")
    assert (found.dead_letter_exchange, found.dead_letter_routing_key) == ("mine", "k")


def test_policy_is_for_the_things_that_it_names() -> None:
    """Classic queues, quorum queues and exchanges are told apart."""
    topology = Topology()
    topology.queue("c")
    topology.queue("q", arguments={"x-queue-type": "quorum"})
    assert put(topology, "p", {"max-length": 1}, apply_to="classic_queues") == ["c"]
    assert put(topology, "p", {"max-length": 1}, apply_to="quorum_queues") == ["c", "q"]
    assert put(topology, "p", {"max-length": 1}, apply_to="exchanges") == ["q"]


def test_exchange_gets_its_alternate_by_policy() -> None:
    """At once, also where a route was kept; an argument counts more."""
    topology = Topology()
    topology.queue("q")
    for name in ("spare", "other"):
        topology.exchange(name, "fanout")
    topology.exchange("e")
    topology.exchange("own", arguments={"alternate-exchange": "other"})
    topology.bind("spare", "q")
    assert topology.route("e", "k") == []
    put(topology, "p", {"alternate-exchange": "spare"}, "^(e|own|late)$", apply_to="exchanges")
    topology.exchange("late")
    assert [topology.route(name, "k") for name in ("e", "late", "own")] == [["q"], ["q"], []]
    clear(topology, "p")
    assert topology.route("e", "k") == []
    assert topology.machine.topology.route("/", "e", "k", message()) == ()


def test_policies_are_saved_with_what_they_changed() -> None:
    """A copy of the rows is the same in all that can be seen, and so is the revision."""
    topology, store = Topology(), dict[bytes, bytes | None]()
    topology.queue("q", arguments={"x-max-length": 9})
    topology.exchange("e")
    put(topology, "p", {"max-length": 5, "alternate-exchange": "a"}, priority=-7)
    put(topology, "o", {"max-length": 4}, is_operator=True)
    assert topology.one(changes.set_parameter(REQUEST_ID, "/", "shovel", "s", {"a": [1]})) is True
    store.update(topology.machine.checkpoint(full=False))
    copy = MetadataMachine(NODE)
    copy.restore([(key, value) for key, value in store.items() if value is not None])
    assert copy.revision == topology.machine.revision
    queues = [machine.topology.queue("/", "q") for machine in (copy, topology.machine)]
    assert [queue.settings.length_max for queue in queues if queue is not None] == [4, 4]
    exchanges = [machine.topology.exchange("/", "e") for machine in (copy, topology.machine)]
    assert [exchange.alternate for exchange in exchanges if exchange is not None] == ["a", "a"]
    assert copy.checksums(0, 100) == topology.machine.checksums(0, 100)
    assert copy.parameters.in_vhost("/") == topology.machine.parameters.in_vhost("/")


def test_vhost_takes_its_policies_along() -> None:
    """One with the same name begins without them."""
    topology = Topology()
    rows = len(topology.machine.checkpoint(full=True))
    topology.run(changes.add_vhost(0, "v"))
    topology.run(changes.set_policy(0, "v", "p", pattern="", definition={"max-length": 1}))
    topology.run(changes.set_parameter(0, "v", "c", "n", 1))
    topology.run(changes.delete_vhost(0, "v"), changes.add_vhost(0, "v"))
    assert topology.machine.policies.in_vhost("v", is_operator=False) == []
    assert topology.machine.parameters.in_vhost("v") == []
    assert topology.queue("q", vhost="v").settings.length_max == -1
    assert len(topology.machine.checkpoint(full=True)) == rows + 2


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
def test_policy_that_is_none_is_never_logged(wrong: dict[str, Any], text: str) -> None:
    """406 for who asks, before there is a command."""
    with pytest.raises(PreconditionFailed) as refused:
        changes.set_policy(REQUEST_ID, "/", "p", **{"pattern": "", "definition": {"max-length": 1}, **wrong})
    assert text in refused.value.text


def test_policy_with_a_damaged_pattern_changes_nothing() -> None:
    """Else each session that asks for the settings of a queue would fail."""
    topology = Topology()
    made = b"".join(changes.set_policy(REQUEST_ID, "/", "p", pattern="", definition={"max-length": 1}))
    table = compile_pattern("")
    assert topology.refusal((made.replace(table, bytes(len(table))),)).startswith("406 damaged pattern")
    assert topology.machine.policies.in_vhost("/", is_operator=False) == []


def test_absent_things_are_refused() -> None:
    """404, and nothing changes."""
    topology = Topology()
    made = changes.set_policy(REQUEST_ID, "v", "p", pattern="", definition={"max-length": 1})
    assert topology.refusal(made) == "404 no vhost 'v'"
    assert topology.refusal(changes.clear_policy(REQUEST_ID, "/", "p")) == "404 no policy 'p' in vhost '/'"
    assert topology.refusal(changes.clear_parameter(REQUEST_ID, "/", "c", "n")).startswith(
        "404 no parameter 'n'"
    )
