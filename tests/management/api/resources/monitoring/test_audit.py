"""`/api/audit` on a single node: what it finds, in the outboxes and in the streams."""

from dataclasses import replace
from typing import Any

import pytest

from node.broker.metadata import changes
from node.broker.metadata.audit.trail import LASTING, ROUTINE
from node.broker.metadata.founding import FOUNDING, Founding
from node.broker.queues.commands.special_ids import AUDIT_STREAMS
from node.broker.version import NEWEST
from node.control import auditor
from node.control.auditor import AUDIT_SHARD, PAGE_MS
from node.management import audit_search
from node.protocols.amqp091.wire import methods
from tests.management.api.client import ApiDriver


@pytest.fixture
def api() -> ApiDriver:
    return ApiDriver()


def found(api: ApiDriver, query: str = "", field: str = "text") -> list[Any]:
    """Of all pages."""
    items, cursor = [], ""
    while cursor is not None:
        page = api("GET", f"audit?{query}&cursor={cursor}").json
        assert page["is_complete"] and page["is_recording"]
        items, cursor = items + [each[field] for each in page["items"]], page["next"]
    return items


def add_vhosts(api: ApiDriver, numbers: range) -> None:
    for number in numbers:
        api.add_vhost(f"v{number}")
    api.alone.wait(60)


def skip(api: ApiDriver, time_ms: int) -> None:
    api.alone.now_ms += time_ms
    api.alone.wait(100)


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
    api.core.submit(0, changes.set_parameter(0, *FOUNDING, founding._asdict()))
    assert any(api.core.metadata.parameters.get(*FOUNDING) or api.alone.wait(1) for _ in range(20))
    for _ in range(3):
        api.core.auditor.start_pass(api.core.host.roster)
    api.alone.wait(100)
    assert found(api, "kind=cluster") == ["cluster 'shop': restored (from backup 7)"]
    assert api.core.metadata.parameters.get(*FOUNDING) is None


def test_refused_change_has_a_line_and_no_record(api: ApiDriver, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    assert api("PUT", f"vhosts/{'v' * 300}").status == 400
    assert "user 'guest' was refused a change: vhost 'vvv" in caplog.text and found(api) == []


def test_filters_and_pages_reach_across_the_outbox_and_the_stream(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(auditor, "PAGE_BYTES", 500)
    monkeypatch.setattr(audit_search, "PAGES_MAX", 2)
    add_vhosts(api, range(20))
    api.alone.declare(*[f"q{number}" for number in range(9)])
    middle_ms = api.core.cluster_ms()
    skip(api, 5_000)
    add_vhosts(api, range(20, 43))
    shard, outboxes = api.core.shards[AUDIT_SHARD], api.core.metadata.audit.outboxes
    assert all(shard.history(uid).count > 2 for uid in AUDIT_STREAMS) and 0 < len(outboxes[LASTING]) < 7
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
    skip(api, PAGE_MS)
    assert not any(api.core.metadata.audit.outboxes) and found(api, field="kind") == ["policy"]
    assert api("GET", "queues").json == api("GET", "definitions").json["queues"] == []
    overview = api("GET", "overview").json
    assert (overview["object_totals"]["queues"], overview["queue_totals"]["messages"]) == (0, 0)
    shard = api.core.shards[AUDIT_SHARD]
    assert not shard.queue_uids() and sum(shard.live_snapshot().uses()) == 0  # what a backup counts
    applied = [group.applied for group in api.core.host.groups.values()]
    skip(api, PAGE_MS)
    assert [group.applied for group in api.core.host.groups.values()] == applied
    assert any(api.alone.wait(1) or api.core.host.is_resting for _ in range(400))


def test_trail_survives_a_restart_and_ends_at_its_age(api: ApiDriver) -> None:
    api.add_vhost("archived")
    skip(api, PAGE_MS)
    api.add_vhost("recent")
    api.alone.start(NEWEST)
    core = api.alone.core
    assert (
        len(core.metadata.audit.outboxes[LASTING])
        == core.shards[AUDIT_SHARD].history(AUDIT_STREAMS[0]).count
        == 1
    )
    for _ in range(3):
        skip(api, core.frontend.context.options.audit_age_s_max * 500 + PAGE_MS)
    assert not any(core.metadata.audit.outboxes) and not core.shards[AUDIT_SHARD].live()


def test_routine_changes_push_out_only_each_other(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(auditor, "PAGE_BYTES", 1)
    options = replace(api.core.frontend.context.options, audit_bytes_max=2_000)
    monkeypatch.setattr(api.core.auditor, "_options", options)
    api.core.submit(0, changes.set_policy(0, "/", "p", pattern="^p", definition={"max-length": 1}))
    api.alone.declare(*[f"q{number}" for number in range(30)], auto_delete=True)
    api.alone.wait(100)
    names = found(api, field="name")
    assert names[0] == "q29" and names[-1] == "p" and len(names) < 10
    assert api.core.shards[AUDIT_SHARD].stored_bytes(AUDIT_STREAMS[ROUTINE]) <= 1_000


def test_summary_is_shown_while_it_counts_and_logged_at_its_end(
    api: ApiDriver, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    api.alone.declare(*[f"q{number}" for number in range(130)], auto_delete=True)
    assert found(api, "count=1000", "count") == [30] + [1] * 100
    skip(api, PAGE_MS // 2)
    assert found(api, "count=1000", "count") == [30] + [1] * 100
    assert "temporary queue: created 30 more times" in caplog.text


def test_only_an_administrator_reads_it(api: ApiDriver) -> None:
    api.add_user("mona", "monitoring", "policymaker", vhost="/")
    assert api("GET", "audit", user="mona").status == 401
    for query in ("count=0", "count=1001", "cursor=x", "since_ms=-1"):
        assert api("GET", f"audit?{query}").status == 400
