"""Ids, cursors and timelines of messages outlast the moves of their queue."""

import random
from typing import Any

import pytest

from node.broker.queues import observer
from node.control.queue_moves import copy_sender
from node.management.api.resources.messages import moved_ids
from node.message.properties import BasicProperties
from node.session.flow_control.output_budget import OutputBudget
from tests.management.api.resources.topology.moves import COUNT, QUEUE, Site, move
from tests.management.api.simulated import SimulatedApi
from tests.sim.cutovers import cutover
from tests.sim.steps import client_of, record_of, step, wait
from tests.sweeps import sweep

STREAM = {"x-queue-type": "stream"}
MESSAGES = f"{QUEUE}/messages"
KINDS = {
    "plain": {},
    "priorities": {"x-max-priority": 2},
    "by key": {"x-order-by": "routing-key"},
    "stream": STREAM,
}


@pytest.fixture(autouse=True)
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 3_000)
    monkeypatch.setattr(moved_ids, "EARLY_STOP_ENTRIES_MIN", 2)
    monkeypatch.setattr("node.broker.queues.moves.entry_runs.BLOCK_RUNS", 4)
    monkeypatch.setattr(moved_ids, "IDS_PER_QUERY_MAX", 30)
    monkeypatch.setattr("node.broker.queues.state.lane.BLOCK_RUNS", 8)


def add_batches(site: Site, chance: random.Random) -> None:
    """Some stay delayed, and some become ready out of the order of the log."""
    for delay_ms in (0, 150, 0, 3_600_000, 40, 0):
        properties = BasicProperties(priority=chance.randrange(3), headers={"x-delay": delay_ms})
        for _ in range(4):
            site.client.amqp.publish(1, "", "q", b"%d" % chance.getrandbits(60), properties=properties)
        step(site.cluster, site.client, 10)
    wait(site.cluster, 300)


def page(api: SimulatedApi, query: str = "count=500") -> tuple[list[tuple[str, str, Any]], str]:
    answer = api("GET", f"{MESSAGES}?truncate=20&{query}").json
    return [(each["id"], each["payload"], each["properties"]) for each in answer["messages"]], answer["next"]


def cursors_of(api: SimulatedApi, count: int) -> list[str]:
    cursors = [page(api, f"count={count}")[1]]
    while cursor := page(api, f"count={count}&from={cursors[-1]}")[1]:
        cursors.append(cursor)
    return cursors


@pytest.mark.parametrize("kind", sweep(KINDS, sample=["by key", "stream"]))
def test_ids_and_cursors_mean_the_same_after_each_move(kind: str) -> None:
    site, chance, cursors = Site(KINDS[kind], nodes=4 if kind == "plain" else 3), random.Random(1), []
    for _ in range(0 if kind == "stream" else 1 if kind == "by key" else 16):
        site.client.amqp.get(1, "q")
        step(site.cluster, site.client, 20)
    if kind in ("plain", "priorities"):
        site.client.amqp.nack(1, 8, multiple=True)
    for _ in range(3 if kind == "plain" else 2):
        add_batches(site, chance)
        cursors += cursors_of(site.apis[len(site.apis)], 11)
        whole, pages = page(site.api)[0], [page(site.api, f"count=3&from={each}")[0] for each in cursors]
        move(site)
        apis = list(site.apis.values())
        assert [page(chance.choice(apis), f"count=3&from={each}")[0] for each in cursors] == pages
        for start, api in enumerate(apis):
            assert page(api)[0] == whole
            assert page(api, f"ids={','.join([each[0] for each in whole[start::3]])}")[0] == whole[start::3]


def test_old_id_deletes_its_message_and_then_no_other() -> None:
    site = Site()
    add_batches(site, random.Random(1))
    whole, cursor = page(site.api)[0], page(site.api, "count=9")[1]
    of_release_1_0 = [each[0].rpartition("-")[0] for each in whole[::3]]
    for ids, count in (
        (of_release_1_0, len(whole[::3])),
        (of_release_1_0, 0),
        ([each[0] for each in whole[::3]], 0),
    ):
        move(site)
        assert site.api("POST", f"{MESSAGES}/delete", {"ids": ids}).json["deleted"] == count
        assert page(site.api, f"count=2&from={cursor}")[0] == whole[10:12]
    assert site.api("GET", f"{MESSAGES}/{whole[-2][0]}/payload").body.decode() == whole[-2][1]
    del whole[::3]
    assert page(site.api)[0] == whole


def test_ids_and_cursors_outlast_an_aborted_cutover() -> None:
    site = Site()
    whole, cursor = page(site.api)[0], page(site.api, "count=10")[1]
    with cutover(site.cluster, record_of(site.cluster).uid, "before an abort"):
        pass
    assert page(site.api, f"from={cursor}")[0] == whole[10:]
    assert page(site.api, f"ids={whole[3][0].rpartition('-')[0]}")[0] == [whole[3]]


def test_made_up_names_are_no_fault() -> None:
    site = Site()
    move(site)
    cursor, _, suffix = page(site.api, "count=10")[1].partition("_")
    huge = "9" * 20
    for query, status in {
        f"from={cursor}_": 400,
        f"from={cursor}_{suffix}.1": 400,
        f"from={cursor}_7.0.{huge}.{huge}.{huge}": 400,
        f"from={cursor}_7.5.3.2.1": 200,
        "ids=1-2": 400,
        "ids=1-2-3-4-5-6": 400,
        f"ids=0-0-0,{huge}-{huge}-{huge},1-2-3-4-{huge}": 200,
    }.items():
        assert site.api("GET", f"{MESSAGES}?{query}").status == status, query


def test_busy_key_keeps_the_id_of_its_message_and_that_its_age() -> None:
    site = Site(KINDS["by key"])
    site.client.amqp.get(1, "q")
    step(site.cluster, site.client, 3_000)
    whole = page(site.api)[0]
    move(site)
    assert [each["message_id"] for each in site.api("GET", f"{QUEUE}/keys").json] == [whole[0][0]]
    assert page(site.api, "age_s_min=3")[0] == whole


def events_of(site: Site, message_id: str) -> list[str]:
    trace = site.api("GET", f"trace?id={message_id}").json
    assert not trace["coverage"]["gaps"]
    return [each["event"] for each in trace["events"] if each["queue"]]


@pytest.mark.parametrize(
    "arguments", [{}, pytest.param(STREAM, marks=pytest.mark.long)], ids=["queue", "stream"]
)
def test_timelines_go_on_in_the_next_shards(arguments: dict[str, str]) -> None:
    site = Site(arguments, nodes=4)
    client = client_of(site.cluster, 4)
    client.amqp.qos(1, 10)
    client.amqp.consume(1, "q", arguments={"x-stream-offset": "first"} if arguments else {})
    step(site.cluster, client, 100)
    for tag in range(10, COUNT + 1, 10):
        move(site)
        step(site.cluster, client, 100)
        client.amqp.ack(1, tag, multiple=True)
        step(site.cluster, client, 100)
    for number in range(0, COUNT, 3):
        assert events_of(site, f"m{number}") == ["arrived", "delivered"] + ["acked"] * (not arguments)


def test_message_that_waits_at_its_consumer_is_noted_when_it_is_sent() -> None:
    site = Site()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(OutputBudget, "may_send", lambda *_, **_options: False)
        patch.setattr(OutputBudget, "portion", lambda *_, **__: 0)
        site.client.amqp.consume(1, "q")
        step(site.cluster, site.client, 100)
        with cutover(site.cluster, record_of(site.cluster).uid, "before the claim"):
            assert events_of(site, "m0") == ["arrived"]
            patch.undo()
    step(site.cluster, site.client, 300)
    assert events_of(site, "m0") == ["arrived", "delivered"]


def test_loss_after_a_move_is_told_once() -> None:
    site = Site()
    move(site)
    site.api("POST", f"{MESSAGES}/delete", {"all": True})
    wait(site.cluster, 100)
    assert events_of(site, "m7") == ["arrived", "removed"]


@pytest.mark.parametrize("arguments", [{}, STREAM], ids=["queue", "stream"])
def test_timelines_that_stay_behind_are_a_gap(
    arguments: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(observer, "TRACES_PER_MOVE_MAX", 10)
    site = Site(arguments)
    before = site.api("GET", "trace?id=m7").json["waiting"]
    move(site)
    trace = site.api("GET", "trace?id=m7").json
    assert trace["waiting"] == before
    assert [gap["skipped"] for gap in trace["coverage"]["gaps"]] == [COUNT - 10]
