"""The records that `apply` makes: what they say, what they hide, and how a flood is bounded."""

import json
import random
from typing import Any

import pytest

from cluster.replication.state_machine import Meta
from node.broker.metadata import changes
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit import trail
from node.broker.metadata.audit.redaction import HIDDEN, VALUE_SIZE_MAX, VALUES_MAX, redacted
from node.broker.metadata.audit.trail import LASTING, ROUTINE, STREAMS, WINDOW_MS
from node.broker.metadata.audit.wording import sentence
from node.broker.metadata.records import Scope, VhostMetadata
from node.broker.version import Behaviour
from tests.broker.golden_commands import make_change
from tests.broker.metadata.driver import NODE, SESSION, MetadataDriver, exchange, queue


class Audited(MetadataDriver):
    def __init__(self) -> None:
        super().__init__()
        self.now_ms = WINDOW_MS

    def do(self, *commands: changes.Parts, user: str = "ann") -> None:
        self.run(*[audit.by(audit.Actor("n1", user)) + command for command in commands])

    def delete(self, name: str) -> None:
        self.do(changes.delete_queue(1, self.machine.topology.queue("/", name).uid))

    def records(self, *streams: int) -> list[dict[str, Any]]:
        rows = [row for stream in streams or STREAMS for row in self.machine.audit.outboxes[stream].items()]
        return [json.loads(row.text) for _, row in sorted(rows)]

    def sentences(self, *streams: int) -> list[str]:
        return list(map(sentence, self.records(*streams)))


def test_repeated_change_leaves_nothing() -> None:
    driver = Audited()
    commands = (
        queue("q"),
        exchange("x", "direct"),
        changes.bind_queue(1, "/", "q", "x", "k", {}, SESSION),
        changes.change_queue(1, "/", "q", {"x-max-length": 5}),
        changes.add_vhost(1, "v"),
        changes.set_vhost_metadata(1, "v", VhostMetadata("a shop")),
        changes.add_user(1, "bob", b"salt", b"hash"),
        changes.set_permissions(1, "bob", "v", "a", "b", "c"),
        changes.set_topic_permission(1, "bob", "v", "x", "a", "b"),
        changes.set_limits(1, Scope.USER, "bob", {"max-connections": 1}),
        changes.set_policy(1, "/", "p", pattern=".*", definition={"max-length": 1}),
        changes.set_parameter(1, "", "", "g", [1]),
    )
    driver.do(*commands)
    assert len(driver.records()) == len(commands)
    driver.do(
        *commands, changes.delete_user(1, "nobody"), changes.delete_exchange(1, "/", "y", if_unused=False)
    )
    assert len(driver.records()) == len(commands)


def test_deletion_names_what_went_with_it_and_how_all_was_before() -> None:
    driver = Audited()
    driver.queue("q", arguments={"x-max-length": 9})
    driver.exchange("x", auto_delete=True)
    driver.bind("x", "q", "k")
    driver.run(changes.change_queue(1, "/", "q", {"x-max-length": 5}))
    driver.delete("q")
    assert driver.sentences() == [
        "queue 'q' in vhost '/': deleted",
        "exchange 'x' in vhost '/': deleted (auto-delete)",
        "binding from exchange 'x' to queue 'q' with the key 'k' in vhost '/': deleted (its queue was deleted)",
    ]
    before = driver.records()[0]["before"]
    assert (before["arguments"], before["online_arguments"]) == ({"x-max-length": 9}, {"x-max-length": 5})


def test_queues_of_a_deleted_vhost_share_a_few_records_that_name_them_all() -> None:
    driver, names = Audited(), [f"q{number}" for number in range(450)]
    driver.run(changes.add_vhost(1, "v"), *[queue(name, vhost="v") for name in names])
    driver.run(*[changes.bind_queue(1, "v", name, "amq.direct", "", {}, SESSION) for name in names])
    driver.do(changes.delete_vhost(1, "v"))
    records = driver.records(LASTING)
    assert [(each["kind"], each.get("count")) for each in records] == [
        *(("vhost", None), ("queue", 200), ("queue", 200), ("queue", 50), ("binding", 450))
    ]
    assert [name for each in records for name in each.get("names", ())] == names


def test_exclusive_queue_of_a_lost_node_is_deleted_by_the_broker() -> None:
    driver = Audited()
    driver.queue("q", exclusive=True)
    driver.machine.origin_gone(Meta(9, WINDOW_MS, NODE))
    assert driver.sentences(ROUTINE) == [
        "queue 'q' in vhost '/': deleted (the node of its connection has ended)"
    ]
    assert "user" not in driver.records()[0]


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        ("amqp://user:secret@host:5673/v", "amqp://host:5673/v"),
        ("amqps://[::1]/v?password=secret&heartbeat=5", "amqps://[::1]/v"),
        ("mqtt://secret@host", "mqtt://host"),
        ("amqp://", "amqp://"),
        ("amqp://user:sec/ret@host", HIDDEN),
        ("amqp://user:12?secret@host", HIDDEN),
        ("amqp://host?password=sec@ret", HIDDEN),
        ("amqp://user:secret", HIDDEN),
        ("amqp://a amqp://user:secret@b", HIDDEN),
        ("user:secret@host", HIDDEN),
        ("https://host/hooks/secret", "https://host"),
        (
            {"a": [{"Client-Secret": "x", "api_key": 1}]},
            {"a": [{"Client-Secret": HIDDEN, "api_key": HIDDEN}]},
        ),
        (
            {"x-dead-letter-routing-key": "k", "b": b"user:secret@host"},
            {"x-dead-letter-routing-key": "k", "b": HIDDEN},
        ),
        ({"a": [None] * VALUES_MAX}, f"more than {VALUES_MAX} values"),
        ("x" * 5_000, '"' + "x" * (VALUE_SIZE_MAX - 1) + "..."),
    ],
    ids=lambda value: str(value)[:30],
)
def test_value_loses_its_secrets(value: Any, shown: Any) -> None:
    assert redacted(value) == shown


def test_no_record_has_a_secret_before_or_after_a_change() -> None:
    driver = Audited()
    for secret in ("geheim1", "geheim2"):
        driver.do(
            changes.add_user(1, "bob", secret.encode(), secret.encode()),
            changes.set_parameter(1, "/", "shovel", "s", {"src-uri": [f"amqp://u:{secret}@h?x={secret}"]}),
            changes.set_parameter(1, "", "", "db_password", secret),
        )
    driver.do(changes.delete_user(1, "bob"), changes.delete_vhost(1, "/"))
    records = driver.records()
    assert [each["action"] for each in records[:6]] == ["created"] * 3 + ["changed"] * 3
    assert records[3]["after"]["is_password_set_anew"] and "geheim" not in json.dumps(records)


def test_loop_is_summarised_and_hides_no_other_deletion(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trail, "DECLARED_MAX", 5)
    monkeypatch.setattr(trail, "TEMPORARY_MAX", 3)
    driver = Audited()
    driver.queue("orders")
    for number in range(20):
        driver.do(queue(f"d{number}"), queue(f"t{number}", auto_delete=True))
        driver.delete(f"d{number}")
    driver.delete("orders")
    driver.do(queue("of bob"), user="bob")
    assert driver.sentences(LASTING) == ["queue 'orders' in vhost '/': deleted"]
    assert len(driver.records(ROUTINE)) == 5 + 3 + 5 + 1
    summaries = list(map(sentence, driver.machine.audit.summaries()))
    assert summaries == [
        "queue: created 15 more times, too often for a record of each; the last is 'd19' in vhost '/'",
        "temporary queue: created 17 more times, too often for a record of each; the last is 't19' in vhost '/'",
        "queue: deleted 15 more times, too often for a record of each; the last is 'd19' in vhost '/'",
    ]
    driver.now_ms += WINDOW_MS
    driver.do(queue("later"))
    assert driver.sentences()[-4:] == [*summaries, "queue 'later' in vhost '/': created"]
    assert driver.machine.audit.summaries() == []


def test_state_stays_bounded_with_many_users_and_no_stream(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trail, "TALLIES_MAX", 3)
    monkeypatch.setattr(trail, "OUTBOX_BYTES_MAX", 200)
    driver = Audited()
    for number in range(50):
        driver.do(changes.add_vhost(1, f"v{number}"), user=f"u{number}")
        driver.now_ms += WINDOW_MS * (number > 5)
    summaries = driver.machine.audit.summaries()
    assert len(driver.records()) == 2 and [each["user"] for each in summaries] == ["u2", trail.OTHER_USERS]
    assert sum(each["count"] for each in summaries) == 48


def test_odd_name_of_an_actor_shifts_no_field() -> None:
    driver = Audited()
    driver.do(queue("q"), user="a\0b\ud800" + "c" * 1_000)
    (record,) = driver.records()
    assert record["user"].startswith(r"a\x00b\ud800c") and "address" not in record


def test_older_version_records_nothing() -> None:
    driver = Audited()
    driver.machine.version = Behaviour.RELEASE_0_5
    driver.do(queue("q", exclusive=True))
    driver.machine.origin_gone(Meta(9, 0, NODE))
    assert driver.records() == []


@pytest.mark.parametrize("seed", range(3))
def test_replica_that_is_loaded_from_checkpoints_makes_the_same_records(seed: int) -> None:
    rng, steady, loaded = random.Random(seed), Audited(), Audited()
    for step in range(400):
        command = make_change(rng)
        for driver in (steady, loaded):
            driver.now_ms += WINDOW_MS // 50
            driver.run(command)
        if step % 10 == 0:
            loaded.machine.restore(loaded.machine.checkpoint(full=True))
    assert len(steady.records()) > 20
    assert steady.machine.checkpoint(full=True) == loaded.machine.checkpoint(full=True)
    assert steady.machine.checksums(0, 10_000) == loaded.machine.checksums(0, 10_000)
