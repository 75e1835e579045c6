"""Arguments of a queue change while it runs; a redeclaration must still repeat the declared ones."""

from typing import Any

import pytest

from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord
from tests.broker.metadata.driver import NODE, MetadataDriver, queue

Q = "queue 'q' in vhost '/'"
REQUEST_ID = 1


def change(driver: MetadataDriver, **arguments: Any) -> QueueRecord:
    """Change arguments of the queue `q`, `x_max_length` for x-max-length."""
    record = driver.one(change_command(**arguments))
    assert isinstance(record, QueueRecord), record
    return record


def change_command(name: str = "q", **arguments: Any) -> tuple[bytes, ...]:
    """The command for it."""
    table = {key.replace("_", "-"): value for key, value in arguments.items()}
    return changes.change_queue(REQUEST_ID, "/", name, table)


def test_change_takes_effect_and_the_declaration_stays() -> None:
    """A client that declares the queue as ever finds it; one that declares the new arguments does not."""
    driver = MetadataDriver()
    driver.queue("q", arguments={"x-max-length": 5})
    version = driver.machine.routes_version
    record = change(driver, x_max_length=7, x_delivery_limit=2)
    assert (record.settings.length_max, record.settings.delivery_limit) == (7, 2)
    assert driver.machine.routes_version > version
    assert driver.queue("q", arguments={"x-max-length": 5}) is record
    assert driver.error(queue("q", arguments={"x-max-length": 7})) == (
        f"406 inequivalent arg 'x-max-length' for {Q}: received '7' but current is '5'"
    )


def test_changes_add_up_and_void_goes_back_to_the_declaration() -> None:
    """Each change names only what it changes. One that changes nothing has no number of its own."""
    driver = MetadataDriver()
    driver.queue("q", arguments={"x-max-length": 5})
    change(driver, x_max_length=7)
    second = change(driver, x_message_ttl=100)
    assert (second.settings.length_max, second.settings.ttl_ms) == (7, 100)
    assert change(driver, x_message_ttl=100) is second
    third = change(driver, x_max_length=None)
    assert (third.settings.length_max, third.settings.ttl_ms) == (5, 100)
    assert third.changed > second.changed > 0


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"x_max_length": -1}, f"invalid arg 'x-max-length' for {Q}: {{value_negative,-1}}"),
        ({"x_message_ttl": "1"}, f"invalid arg 'x-message-ttl' for {Q}: \"expected integer, got longstr\""),
        (
            {"x_dead_letter_routing_key": "k"},
            f"invalid arg 'x-dead-letter-routing-key' for {Q}: routing_key_but_no_dlx_defined",
        ),
        (
            {"x_max_priority": 3},
            f"invalid arg 'x-max-priority' for {Q}: it cannot change while the queue runs",
        ),
        ({"x_of_mine": 3}, f"invalid arg 'x-of-mine' for {Q}: it cannot change while the queue runs"),
    ],
)
def test_change_is_refused_as_a_declaration_would_be(arguments: dict[str, Any], text: str) -> None:
    """406 with the same texts, and one more for what cannot change."""
    driver = MetadataDriver()
    record = driver.queue("q")
    assert driver.error(change_command(**arguments)) == f"406 {text}"
    assert driver.machine.topology.queue("/", "q") is record


def test_change_of_an_exclusive_queue_is_refused() -> None:
    """An exclusive queue belongs to its connection."""
    driver = MetadataDriver()
    driver.queue("mine", exclusive=True)
    assert driver.error(change_command("none")) == "404 no queue 'none' in vhost '/'"
    assert driver.error(change_command("mine")).startswith(
        "405 cannot obtain exclusive access to locked queue 'mine'"
    )


def test_routes_lead_to_the_changed_queue() -> None:
    """Also cached ones."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.exchange("e")
    driver.bind("e", "q", "k")
    driver.route("e", "k")
    record = change(driver, x_max_length=7)
    assert driver.machine.topology.queue_by_uid(record.uid) is record
    for exchange, key in (("e", "k"), ("", "q")):
        assert driver.machine.topology.route("/", exchange, key, None) == (record,)  # type: ignore[arg-type]


def test_changed_arguments_are_saved_and_go_with_their_queue() -> None:
    """Each change has one row, in place of the one before it."""
    driver, store = MetadataDriver(), dict[bytes, bytes | None]()
    driver.queue("q")
    store.update(driver.machine.checkpoint(full=False))
    before = len(store)
    for length in (1, 2):
        record = change(driver, x_max_length=length)
        store.update(driver.machine.checkpoint(full=False))
    rows = [(key, value) for key, value in store.items() if value is not None]
    assert len(rows) == before + 1
    copy = MetadataMachine(NODE)
    copy.restore(rows)
    assert copy.topology.queue("/", "q") == record
    assert copy.checksums(0, 100) == driver.machine.checksums(0, 100)
    driver.run(changes.delete_queue(REQUEST_ID, record.uid) + changes.drop_tombstones([record.uid]))
    assert len(driver.machine.checkpoint(full=True)) == before - 1
