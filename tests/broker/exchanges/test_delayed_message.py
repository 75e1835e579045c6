"""x-delayed-message: an exchange that routes as another type (RabbitMQ's plugin of this name)."""

from typing import Any

import pytest

from cluster.replication.version import FIRST
from node.broker.metadata.machine import MetadataMachine
from tests.broker.metadata.driver import NODE, MetadataDriver, exchange


@pytest.mark.parametrize(
    "arguments", [{}, *({"x-delayed-type": wrong} for wrong in ("x-delayed-message", "none", 5, ["topic"]))]
)
def test_exchange_is_refused_without_a_type_to_route_as(arguments: dict[str, Any]) -> None:
    """The type must be another one that exists."""
    error = MetadataDriver().error(exchange("x", "x-delayed-message", arguments=arguments))
    assert error == "406 Invalid argument, 'x-delayed-type' must be an existing exchange type"


def test_arguments_are_checked_by_the_delayed_type() -> None:
    """The arguments are checked as those of any exchange of that type. Before the version that brings this, as then."""
    command = exchange(
        "x",
        "x-delayed-message",
        arguments={"x-delayed-type": "x-consistent-hash", "hash-property": "app_id"},
    )
    assert MetadataDriver().error(command) == "406 Unsupported property: app_id"
    before = MetadataDriver()
    before.machine.version = FIRST
    assert before.one(command).created


def test_exchange_routes_as_its_type_and_survives_a_restart() -> None:
    """x-delayed-type topic; another type in a second declaration is a 406."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.exchange("late", "x-delayed-message", arguments={"x-delayed-type": "topic"})
    driver.bind("late", "q", "a.*")
    assert driver.route("late", "a.b") == ["q"]
    assert driver.route("late", "b") == []
    other = exchange("late", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    assert "inequivalent arg 'x-delayed-type'" in driver.error(other)
    again = MetadataMachine(NODE)
    again.restore([(key, value) for key, value in driver.machine.checkpoint(full=True) if value is not None])
    driver.machine = again
    assert driver.route("late", "a.b") == ["q"]
