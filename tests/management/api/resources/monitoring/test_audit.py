"""`/api/audit` on a single node: what it finds, in the outboxes and in the streams."""

import random
from dataclasses import replace
from typing import Any

import pytest

from node.broker.metadata import changes
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit.sections import BROKER_OWNER, Tier, streams_of
from node.broker.metadata.founding import FOUNDING_PARAMETER, Founding
from node.broker.queues.commands.special_ids import AUDIT_STREAMS
from node.broker.version import NEWEST
from node.control import audit_archiver
from node.control.audit_archiver import AUDIT_SHARD, PAGE_FLUSH_AGE_MS
from node.management import audit_search
from node.protocols.amqp091.wire import methods
from tests.management.api.client import ApiDriver
from tests.node.parts import groups_of, host_of, session_options_of

ROUTINE, LASTING = [streams_of(BROKER_OWNER.user_class, tier)[1] for tier in (Tier.ROUTINE, Tier.LASTING)]
"""The sections of the broker, which is the first to make a change."""


@pytest.fixture
def api() -> ApiDriver:
    return ApiDriver()


def found(api: ApiDriver, query: str = "", field: str = "text") -> list[Any]:
    """Of all pages."""
    items, cursor = [], ""
    while cursor is not None:
        page = api("GET", f"audit?{query}&cursor={cursor}").json
        assert page["is_complete"]
        items, cursor = items + [each[field] for each in page["items"]], page["next"]
    return items


def add_vhosts(api: ApiDriver, numbers: range) -> None:
    for number in numbers:
        api.add_vhost(f"v{number}")
    api.alone.wait(60)


def skip(api: ApiDriver, time_ms: int) -> None:
    api.alone.now_ms += time_ms
    api.alone.wait(100)


def configure(api: ApiDriver, **settings: int) -> None:
    archiver = api.core.loops.auditor._archiver
    archiver._options = replace(archiver._options, **settings)


def make(api: ApiDriver, user: str, count: int, *, is_stored: bool = True) -> None:
    """Each change has a record of about 800 bytes, when it is compressed."""
    if is_stored and api.core.metadata.accounts.user(user) is None:
        api.add_user(user)
    rng = random.Random(api.core.metadata.revision)
    for _ in range(count):
        command = changes.set_parameter(0, "", "", "p", rng.randbytes(400).hex())
        api.core.submit(0, audit.actor_prefix(audit.Actor("n1", user)) + command)
    api.alone.wait(60 + count)


def stored_bytes(api: ApiDriver) -> int:
    return sum(map(api.core.shards[AUDIT_SHARD].stored_bytes, AUDIT_STREAMS))


def displaced(api: ApiDriver, query: str = "") -> list[str]:
    return [each["user"] for each in api("GET", f"audit?{query}").json["displaced"]]


def test_who_has_deleted_this_queue(api: ApiDriver, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    client = api.connect()
    for ending, answer in (
        (methods.QueuePurge, methods.QueuePurgeOk),
        (methods.QueueDelete, methods.QueueDeleteOk),
    ):
        declare = methods.QueueDeclare(queue="orders", durable=True, arguments={"x-max-length": 9})
        client.call(declare, methods.QueueDeclareOk)
        client.call(methods.QueuePurge(queue="orders"), methods.QueuePurgeOk)  # it is empty
        client.publish("orders", b"1", b"2")
        client.call(ending(queue="orders"), answer)
    deleted, purged, created = api("GET", "audit?name=orders").json["items"]
    assert deleted | {"id": 0, "at_ms": 0} == {
        "id": 0,
        "at_ms": 0,
        "until_ms": None,
        "kind": "queue",
        "action": "deleted",
        "vhost": "/",
        "name": "orders",
        "text": "queue 'orders' in vhost '/': deleted, with 2 messages",
        "cause": None,
        "user": "guest",
        "address": "127.0.0.1",
        "protocol": "AMQP 0-9-1",
        "connection": None,
        "node": "n1",
        "messages": 2,
        "before": created["after"],
        "after": None,
        "count": 1,
        "names": [],
        "is_temporary": False,
    }
    assert (purged["action"], purged["messages"]) == ("purged", 2)
    assert created["after"]["arguments"] == {"x-max-length": 9}
    assert [line for line in caplog.messages if "'orders'" in line] == [
        f"user 'guest' requested a change: {each['text']} [AMQP 0-9-1 from 127.0.0.1]"
        for each in (created, purged, deleted)
    ]


def test_broker_says_why_it_has_deleted_a_queue(api: ApiDriver) -> None:
    client = api.connect()
    client.call(
        methods.QueueDeclare(queue="old", durable=True, arguments={"x-expires": 500}), methods.QueueDeclareOk
    )
    client.publish("old", b"1")
    client.call(methods.QueueDeclare(queue="auto", auto_delete=True), methods.QueueDeclareOk)
    client.call(methods.BasicConsume(queue="auto", consumer_tag="c"), methods.BasicConsumeOk)
    client.call(methods.BasicCancel(consumer_tag="c"), methods.BasicCancelOk)
    api.alone.wait(20)
    expired, unused = found(api, "action=deleted")
    assert expired == "queue 'old' in vhost '/': deleted, with 1 message (x-expires)"
    assert unused.startswith("queue 'auto' in vhost '/': deleted") and unused.endswith("(auto-delete)")
    assert found(api, "action=deleted", "user") == [None, None]
    assert found(api, "temporary=false", "name") == ["old", "old"]


def test_founding_gets_one_record_however_often_it_is_submitted(api: ApiDriver) -> None:
    founding = Founding("restored", "shop", "from backup 7")
    api.core.submit(0, changes.set_parameter(0, *FOUNDING_PARAMETER, founding._asdict()))
    assert any(api.core.metadata.parameters.get(*FOUNDING_PARAMETER) or api.alone.wait(1) for _ in range(20))
    for _ in range(3):
        api.core.loops.auditor.start_pass()
    api.alone.wait(100)
    assert found(api, "kind=cluster") == ["cluster 'shop': restored (from backup 7)"]
    assert api.core.metadata.parameters.get(*FOUNDING_PARAMETER) is None


def test_refused_change_has_a_line_and_no_record(api: ApiDriver, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    assert api("PUT", f"vhosts/{'v' * 300}").status == 400
    assert "user 'guest' was refused a change: vhost 'vvv" in caplog.text and found(api) == []


def test_filters_and_pages_reach_across_the_outbox_and_the_stream(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(audit_archiver, "PAGE_BYTES", 500)
    monkeypatch.setattr(audit_search, "SEARCHED_BYTES_MAX", 2 * audit_search.PAGE_BYTES_MIN)
    add_vhosts(api, range(20))
    api.alone.declare(*[f"q{number}" for number in range(9)])
    middle_ms = api.core.cluster_ms()
    skip(api, 5_000)
    add_vhosts(api, range(20, 43))
    shard, outboxes = api.core.shards[AUDIT_SHARD], api.core.metadata.audit.outboxes.by_stream
    assert all(shard.history(AUDIT_STREAMS[each]).count > 2 for each in (ROUTINE, LASTING))
    assert 0 < len(outboxes[LASTING]) < 7
    names = [*map("v{}".format, range(20)), *map("q{}".format, range(9)), *map("v{}".format, range(20, 43))][
        ::-1
    ]
    assert found(api, "count=7", "name") == found(api, "count=1000", "name") == names
    assert found(api, "name=v1", "name") == found(api, "vhost=v1&kind=vhost", "name") == ["v1"]
    assert found(api, "text=V4", "name") == ["v42", "v41", "v40", "v4"]
    assert found(api, f"since_ms={middle_ms + 1000}", "name") == names[:23]
    assert found(api, f"until_ms={middle_ms + 1000}", "name") == names[23:]
    assert found(api, "user=guest") == []


def test_streams_are_no_queues_for_anybody(api: ApiDriver) -> None:
    api.use_real_status()
    api("PUT", "policies/%2F/all", {"pattern": ".*", "definition": {"max-length-bytes": 1, "expires": 100}})
    skip(api, PAGE_FLUSH_AGE_MS)
    assert not api.core.metadata.audit.outboxes.by_stream and found(api, field="kind") == ["policy"]
    assert api("GET", "queues").json == api("GET", "definitions").json["queues"] == []
    overview = api("GET", "overview").json
    assert (overview["object_totals"]["queues"], overview["queue_totals"]["messages"]) == (0, 0)
    shard = api.core.shards[AUDIT_SHARD]
    assert not shard.queue_uids() and sum(shard.live_snapshot().uses()) == 0  # what a backup counts
    metadata_index, shard_index = [group.applied for group in groups_of(api.core).values()]
    skip(api, PAGE_FLUSH_AGE_MS)  # the shard notes that as an outage, and nothing else is written
    assert [group.applied for group in groups_of(api.core).values()] == [metadata_index, shard_index + 1]
    assert any(api.alone.wait(1) or host_of(api.core).is_idle_tick for _ in range(400))


def test_trail_survives_a_restart_and_ends_at_its_age(api: ApiDriver) -> None:
    api.add_vhost("archived")
    skip(api, PAGE_FLUSH_AGE_MS)
    api.add_vhost("recent")
    api.alone.start(NEWEST)
    core = api.alone.core
    assert (
        len(core.metadata.audit.outboxes.by_stream[LASTING])
        == core.shards[AUDIT_SHARD].history(AUDIT_STREAMS[LASTING]).count
        == 1
    )
    for _ in range(3):
        skip(api, session_options_of(core).audit_age_s_max * 500 + PAGE_FLUSH_AGE_MS)
    assert not core.metadata.audit.outboxes.sections and not core.shards[AUDIT_SHARD].live()


def test_flood_displaces_only_its_own_records_and_says_so(
    api: ApiDriver, caplog: pytest.LogCaptureFixture
) -> None:
    """The first user holds more than the second ever will."""
    caplog.set_level("INFO")
    configure(api, audit_bytes_max=100_000)
    make(api, "anna", 62)
    before = found(api, "user=anna", "id")
    assert displaced(api) == [] and stored_bytes(api) > 45_000
    make(api, "app", 150)
    assert found(api, "user=anna", "id") == before and 10 < len(found(api, "user=app")) < 40
    assert displaced(api) == displaced(api, "name=x") == ["app"] and stored_bytes(api) <= 100_000
    assert displaced(api, "user=anna") == displaced(api, f"since_ms={api.core.cluster_ms() + 1}") == []
    assert "the audit trail has dropped old records of user 'app'" in caplog.text


def test_flood_under_many_names_leaves_room_for_others(api: ApiDriver) -> None:
    configure(api, audit_bytes_max=100_000)
    make(api, "anna", 5)
    for number in range(15):
        make(api, f"token{number}", 12, is_stored=False)
    make(api, "anna", 4)
    skip(api, PAGE_FLUSH_AGE_MS)
    assert len(found(api, "user=anna")) == 9 and 75_000 < stored_bytes(api) <= 100_000
    assert {user[:5] for user in displaced(api)} == {"token"}
    ids = found(api, "count=1000", "id")
    assert found(api, "count=7", "id") == ids == sorted(set(ids), key=int, reverse=True)


def test_lowered_settings_reach_sections_that_get_no_new_record(api: ApiDriver) -> None:
    make(api, "anna", 500)
    configure(api, audit_bytes_max=200_000)
    assert stored_bytes(api) > 200_000
    skip(api, audit_archiver.MAINTENANCE_MS)
    assert 0 < stored_bytes(api) <= 200_000 and displaced(api) == ["anna"]
    configure(api, audit_age_s_max=60)
    for _ in range(3):
        skip(api, 2 * audit_archiver.MAINTENANCE_MS)
    assert stored_bytes(api) == 0


def test_summary_is_shown_while_it_counts_and_logged_at_its_end(
    api: ApiDriver, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    api.alone.declare(*[f"q{number}" for number in range(130)], auto_delete=True)
    assert found(api, "count=1000", "count") == [30] + [1] * 100
    skip(api, PAGE_FLUSH_AGE_MS // 2)
    assert found(api, "count=1000", "count") == [30] + [1] * 100
    assert "temporary queue: created 30 more times" in caplog.text


def test_only_an_administrator_reads_it(api: ApiDriver) -> None:
    api.add_user("mona", "monitoring", "policymaker", vhost="/")
    assert api("GET", "audit", user="mona").status == 401
    for query in ("count=0", "count=1001", "cursor=x", "since_ms=-1"):
        assert api("GET", f"audit?{query}").status == 400


def test_actor_is_found_by_a_part_of_the_name_in_any_case(api: ApiDriver) -> None:
    api.add_user("Anna.Berg", "administrator")
    assert api("PUT", "vhosts/say%22hi", user="Anna.Berg").status == 201
    assert set(found(api, "actor=a.BERG", "user")) == {"Anna.Berg"}
    assert found(api, "user=a.BERG") == []
    for query in ("actor=(broker)", "text=(Broker)"):
        assert set(found(api, query, "user")) == {None}
    assert 'say"hi' in found(api, "text=y%22h", "name")
