"""The records that `apply` makes: what they say, what they hide, and how a flood is bounded."""

import json
import random
from typing import Any

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.metadata import changes
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit import outboxes, trail
from node.broker.metadata.audit.facts import HIDDEN, VALUE_SIZE_MAX, VALUES_MAX, redacted
from node.broker.metadata.audit.sections import OTHER_USERS, SECTIONS_MAX, Tier
from node.broker.metadata.audit.trail import WINDOW_MS
from node.broker.metadata.audit.wording import sentence
from node.broker.metadata.records import Scope, VhostMetadata
from node.broker.metadata.rows import RowKind
from node.broker.metadata.stepping import STEP_ITEMS
from node.broker.version import Behaviour
from tests.broker.golden_commands import make_change
from tests.broker.metadata.driver import NODE, SESSION, MetadataDriver, exchange, queue
from tests.sweeps import sweep

ROUTINE, LASTING, FOREIGN = Tier


class Audited(MetadataDriver):
    def __init__(self) -> None:
        super().__init__()
        self.now_ms = WINDOW_MS

    def do(self, *commands: changes.Parts, user: str = "ann") -> None:
        self.run(*[audit.actor_prefix(audit.Actor("n1", user)) + command for command in commands])

    def delete(self, name: str, user: str = "ann", messages: int = 0) -> None:
        command = changes.delete_queue(1, self.machine.topology.queue("/", name).uid)
        self.do(audit.detail_prefix(audit.Detail(messages=messages)) + command, user=user)

    def records(self, tier: Tier | None = None, owner: str | None = None) -> list[dict[str, Any]]:
        held = self.machine.audit.outboxes
        rows = [
            row
            for stream, outbox in held.by_stream.items()
            if (tier is None or held.sections[stream].tier == tier)
            and (owner is None or held.sections[stream].user == owner)
            for row in outbox.items()
        ]
        return [json.loads(row.text) for _, row in sorted(rows)]

    def sentences(self, tier: Tier | None = None, owner: str | None = None) -> list[str]:
        return list(map(sentence, self.records(tier, owner)))

    def displaced(self) -> set[str]:
        return {each.user for each in self.machine.audit.outboxes.sections.values() if each.displaced_ms}


def bind(name: str, key: str = "", source: str = "amq.direct") -> changes.Parts:
    return changes.bind_queue(1, "/", name, source, key, {}, SESSION)


def unbind(name: str, key: str = "") -> changes.Parts:
    return changes.unbind_queue(1, "/", name, "amq.direct", key, {}, SESSION)


def purge(name: str) -> changes.Parts:
    return audit.record_external_change(1, audit.Detail("queue", "purged", "/", name, messages=1))


def test_intent_is_restored_and_becomes_one_record_or_none() -> None:
    driver, detail = Audited(), audit.Detail("queue", "purged", "/", "q")
    driver.do(*[audit.note_intent(1, number, detail) for number in (1, 2, 3, 4)])
    assert driver.records() == []
    driver.machine.restore(driver.machine.checkpoint(full=True))
    driver.do(audit.record_external_change(1, detail._replace(messages=7), intent=1))
    driver.do(audit.end_intent(1, 2, is_in_doubt=False), user="")
    driver.do(*[audit.end_intent(1, 3, is_in_doubt=True)] * 2, user="")
    driver.machine.origin_gone(ApplyContext(1_000, driver.now_ms, NODE + 1))
    assert driver.machine.audit.intents.numbers_of(NODE) == [4]
    for index in (1_001, 1_002):
        driver.machine.origin_gone(ApplyContext(index, driver.now_ms, NODE))
    purged = "queue 'q' in vhost '/': purged"
    assert driver.sentences() == [f"{purged}, with 7 messages", *[f"{purged} ({trail.IN_DOUBT_CAUSE})"] * 2]
    assert {each["user"] for each in driver.records()} == {"ann"}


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
        "queue 'q' in vhost '/': deleted, with 0 messages",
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
    records = driver.records()
    assert [(each["kind"], each.get("count")) for each in records] == [
        *(("vhost", None), ("queue", 200), ("queue", 200), ("queue", 50), ("binding", 450))
    ]
    assert [name for each in records for name in each.get("names", ())] == names


def test_exclusive_queue_of_a_lost_node_is_deleted_by_the_broker() -> None:
    driver = Audited()
    driver.queue("q", exclusive=True)
    driver.machine.origin_gone(ApplyContext(9, WINDOW_MS, NODE))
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


@pytest.fixture
def small_allowances(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, count in (
        ("DECLARATION_RECORDS_MAX", 5),
        ("TEMPORARY_RECORDS_MAX", 3),
        ("OTHER_RECORDS_MAX", 7),
    ):
        monkeypatch.setattr(trail, name, count)


@pytest.mark.usefixtures("small_allowances")
def test_loop_is_summarised() -> None:
    driver = Audited()
    driver.queue("q")
    for number in range(20):
        driver.do(bind("q", f"{number}"), queue(f"t{number}", auto_delete=True), unbind("q", f"{number}"))
    driver.do(queue("of bob"), user="bob")
    assert len(driver.records(ROUTINE)) == len(driver.records()) == 5 + 3 + 5 + 1
    summaries = list(map(sentence, driver.machine.audit.summaries()))
    assert summaries == [
        "binding: created 15 more times, too often for a record of each; the last is 'q' in vhost '/'",
        "temporary queue: created 17 more times, too often for a record of each; the last is 't19' in vhost '/'",
        "binding: deleted 15 more times, too often for a record of each; the last is 'q' in vhost '/'",
    ]
    driver.now_ms += WINDOW_MS
    driver.do(queue("later"))
    assert driver.sentences()[-4:] == [*summaries, "queue 'later' in vhost '/': created"]
    assert driver.machine.audit.summaries() == []


@pytest.mark.usefixtures("small_allowances")
@pytest.mark.parametrize("is_temporary", [False, True])
def test_no_allowance_hides_the_end_of_messages_or_of_what_another_has_made(is_temporary: bool) -> None:
    driver = Audited()

    def make(name: str, user: str) -> None:
        policy = changes.set_policy(1, "/", name, pattern="^$", definition={"max-length": 1})
        declared = queue(name, auto_delete=is_temporary), exchange(name, "direct", auto_delete=is_temporary)
        driver.do(*declared, bind(name), policy, user=user)

    def end(name: str) -> list[tuple[str, str]]:
        count = len(driver.records())
        driver.do(purge(name), unbind(name), changes.delete_exchange(1, "/", name, if_unused=False))
        driver.do(changes.clear_policy(1, "/", name))
        driver.delete(name, messages=2)
        return [(each["kind"], each["action"]) for each in driver.records()[count:]]

    for number in range(10):
        make(f"own{number}", "ann")
        last = end(f"own{number}")
    assert last == [("queue", "purged"), ("policy", "deleted"), ("queue", "deleted")]
    for number in range(10):
        make(f"other{number}", "bob")
        assert end(f"other{number}") == [
            ("queue", "purged"),
            *[(kind, "deleted") for kind in ("binding", "exchange", "policy", "queue")],
        ]
    assert {each["name"][:-1] for each in driver.records(FOREIGN)} == {"other"}


@pytest.mark.usefixtures("small_allowances")
def test_bindings_of_others_that_go_with_an_own_exchange_have_a_record() -> None:
    driver = Audited()
    driver.do(queue("q"), *[bind("q", f"{number}") for number in range(9)], exchange("x", "direct"))
    driver.do(*[unbind("q", f"{number}") for number in range(9)])
    driver.do(*[bind("q", f"{number}", "x") for number in range(30)])
    driver.do(bind("q", "his", "x"), user="bob")
    driver.do(changes.delete_exchange(1, "/", "x", if_unused=False))
    assert [(each["kind"], each["count"]) for each in driver.records(FOREIGN)] == [("binding", 31)]


@pytest.mark.usefixtures("small_allowances")
def test_what_the_broker_deletes_takes_the_room_of_its_maker() -> None:
    driver = Audited()
    for user in ["ann"] * 5 + ["bob"]:
        driver.do(queue("q", auto_delete=True), bind("q"), user=user)
        driver.run(audit.delete_ended_queue(1, driver.machine.topology.queue("/", "q")))
    assert driver.records(owner="") == []
    assert [(each.get("user"), each["kind"]) for each in driver.records(owner="bob")] == [
        *(("bob", "queue"), ("bob", "binding"), (None, "queue"), (None, "binding"))
    ]
    (summary,) = [each for each in driver.machine.audit.summaries() if each["action"] == "deleted"]
    assert (summary.get("user"), summary["kind"], summary["count"]) == (None, "binding", 2)


def test_makers_take_a_row_for_each_change_of_the_user_and_end_with_their_things() -> None:
    driver = Audited()

    def count_rows() -> int:
        return sum(key[0] == RowKind.AUDIT_MAKER for key, _ in driver.machine.checkpoint(full=True))

    for number, user in enumerate(("ann", "bob", "ann")):
        driver.do(*[queue(f"q{number}{each}") for each in range(5)], bind(f"q{number}0"), user=user)
    assert count_rows() == 3
    for each in range(5):
        driver.delete(f"q1{each}")
    assert count_rows() == 2
    driver.do(changes.delete_vhost(1, "/"))
    assert count_rows() == 0


def test_flood_without_a_stream_displaces_only_the_least_of_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outboxes, "OUTBOXES_BYTES_MAX", 20_000)
    driver = Audited()
    driver.do(*[queue(f"q{number}") for number in range(30)], user="bob")
    driver.delete("q0")
    before = driver.records()
    driver.do(queue("own"))
    for number in range(200):
        driver.do(purge("own"), bind("own", f"{number}"))
    driver.do(queue("last"))
    assert driver.records()[: len(before)] == before and driver.records()[-1]["name"] == "last"
    assert driver.displaced() == {"ann"} and sum(driver.machine.audit.outboxes.sizes.values()) <= 20_000


def test_many_names_stay_within_bounds_and_within_their_class(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trail, "TALLIES_MAX", 3)
    monkeypatch.setattr(trail, "DECLARATION_RECORDS_MAX", 400)
    monkeypatch.setattr(outboxes, "OUTBOXES_BYTES_MAX", 20_000)
    driver, administrator = (
        Audited(),
        audit.actor_prefix(audit.Actor("n1", "of LDAP", tag=audit.ADMINISTRATOR)),
    )
    driver.run(changes.add_user(1, "bob", b"", b""))
    for number in range(500):
        driver.do(queue(f"q{number}"), user=f"token{number}")
        if number % 50 == 49:
            driver.do(queue(f"b{number}"), user="bob")
            driver.run(administrator + queue(f"a{number}"))
    held = driver.machine.audit.outboxes
    assert len(driver.records(owner="bob")) == len(driver.records(owner="of LDAP")) == 10
    assert sum(held.sizes.values()) <= 20_200 and len(held.sections) < SECTIONS_MAX
    assert [each["user"] for each in driver.machine.audit.summaries()] == [OTHER_USERS]


def test_busy_user_who_comes_last_leaves_the_shared_section() -> None:
    driver = Audited()
    for number in range(SECTIONS_MAX):
        driver.do(queue(f"q{number}"), user=f"u{number}")
    driver.do(*[queue(f"a{number}") for number in range(50)])
    assert len(driver.records(owner="ann")) == 50 - trail.BUSY_USER_RECORDS_MIN


def test_archived_records_are_dropped_in_steps() -> None:
    driver = Audited()
    driver.do(*[queue(f"q{number}") for number in range(2 * STEP_ITEMS)])
    held = driver.machine.audit.outboxes
    ((stream, records),) = held.by_stream.items()
    *_, last_archived, newest = records
    assert list(held.drop_archived(ApplyContext(1, driver.now_ms, NODE), stream, last_archived))
    assert list(held.by_stream[stream]) == [newest]


def test_section_is_freed_when_its_records_have_ended() -> None:
    driver = Audited()
    driver.do(queue("q"))
    held = driver.machine.audit.outboxes
    (stream,), later_ms = held.sections, driver.now_ms + 1_000
    driver.run(audit.drop_sections(1, later_ms))
    driver.run(audit.drop_archived(1, stream, 1 << 60), audit.drop_sections(1, WINDOW_MS))
    assert list(held.sections) == [stream]
    driver.run(audit.drop_sections(1, later_ms))
    driver.do(queue("his"), user="bob")
    assert [(each.stream, each.user) for each in held.sections.values()] == [(stream, "bob")]


def test_summary_that_release_1_0_has_begun_ends_in_its_stream(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trail, "DECLARATION_RECORDS_MAX", 1)
    driver = Audited()
    driver.machine.version = Behaviour.RELEASE_1_0
    driver.do(queue("a"), queue("b"))
    driver.machine.version = Behaviour.RELEASE_1_1
    driver.delete("b")
    driver.machine.restore(driver.machine.checkpoint(full=True))
    driver.now_ms += WINDOW_MS
    driver.do(queue("c"))
    assert [(each["action"], each["name"]) for each in driver.records()] == [
        *(("created", "a"), ("deleted", "b"), ("created", "b"), ("created", "c"))
    ]
    assert len(driver.machine.audit.outboxes.by_stream[trail.LEGACY_LASTING_STREAM]) == 1


def test_odd_name_of_an_actor_shifts_no_field() -> None:
    driver = Audited()
    driver.do(queue("q"), user="a\0b\ud800" + "c" * 1_000)
    (record,) = driver.records()
    assert record["user"].startswith(r"a\x00b\ud800c") and "address" not in record


def test_older_version_records_nothing() -> None:
    driver = Audited()
    driver.machine.version = Behaviour.RELEASE_0_5
    driver.do(queue("q", exclusive=True))
    driver.machine.origin_gone(ApplyContext(9, 0, NODE))
    assert driver.records() == []


@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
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
