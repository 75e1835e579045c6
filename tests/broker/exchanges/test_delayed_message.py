"""x-delayed-message: an exchange that routes as another type (RabbitMQ's plugin of this name)."""

from typing import Any

import pytest

from cluster.replication.version import FIRST
from node.broker.metadata.machine import MetadataMachine
from tests.broker.metadata.driver import NODE, Topology, exchange


@pytest.mark.parametrize(
    "arguments", [{}, *({"x-delayed-type": wrong} for wrong in ("x-delayed-message", "none", 5, ["topic"]))]
)
def test_exchange_is_refused_without_a_type_to_route_as(arguments: dict[str, Any]) -> None:
    """The type must be another one that exists."""
    refusal = Topology().refusal(exchange("x", "x-delayed-message", arguments=arguments))
    assert refusal == "406 Invalid argument, 'x-delayed-type' must be an existing exchange type"


def test_exchange_is_refused_when_its_type_cannot_do_what_is_asked() -> None:
    """The arguments are checked as those of any exchange of that type. Before the version that brings this, as then."""
    made = exchange(
        "x",
        "x-delayed-message",
        arguments={"x-delayed-type": "x-consistent-hash", "hash-property": "app_id"},
    )
    assert Topology().refusal(made) == "406 Unsupported property: app_id"
    before = Topology()
    before.machine.version = FIRST
    assert before.one(made).created


def test_exchange_routes_as_its_type_and_survives_a_restart() -> None:
    """x-delayed-type topic; another type in a second declaration is a 406."""
    topology = Topology()
    topology.queue("q")
    topology.exchange("late", "x-delayed-message", arguments={"x-delayed-type": "topic"})
    topology.bind("late", "q", "a.*")
    assert topology.route("late", "a.b") == ["q"]
    assert topology.route("late", "b") == []
    other = exchange("late", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    assert "inequivalent arg 'x-delayed-type'" in topology.refusal(other)
    again = MetadataMachine(NODE)
    again.restore(
        [(key, value) for key, value in topology.machine.checkpoint(full=True) if value is not None]
    )
    topology.machine = again
    assert topology.route("late", "a.b") == ["q"]
