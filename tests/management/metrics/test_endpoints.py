"""Metrics of a real node over HTTP, read as Prometheus reads them."""

import asyncio
from dataclasses import replace

import pytest
from aiohttp.test_utils import TestClient, TestServer
from prometheus_client.parser import text_string_to_metric_families

from node.management.http.server import build_metrics_app
from node.management.interfaces import AlarmStatus
from node.management.metrics.exposition import BATCH_LINES, flatten
from node.management.metrics.processes import merge
from node.management.metrics.queues import CONSUMERS, READY, lines
from node.protocols.amqp091.wire import methods as m
from tests.management import status_source
from tests.management.api.client import ApiDriver
from tests.node.parts import consumers_of

Series = dict[tuple[str, frozenset[tuple[str, str]]], float]

OVERVIEW = (
    "queue_messages_ready", "queue_messages_unacked", "queues", "channels", "connections", "consumers",
    "channel_consumers", "global_publishers", "global_consumers", "process_resident_memory_bytes",
    "resident_memory_limit_bytes", "disk_space_available_bytes", "disk_space_available_limit_bytes",
    "process_open_fds", "process_max_fds", "erlang_uptime_seconds", "connections_opened_total",
    "connections_closed_total", "channels_opened_total", "channels_closed_total", "queues_declared_total",
    "queues_created_total", "queues_deleted_total", "build_info", "message_size_bytes_sum", "message_size_bytes_count",
)  # fmt: skip
MESSAGES = (
    "received", "received_confirm", "routed", "confirmed", "unroutable_returned", "unroutable_dropped", "delivered",
    "redelivered", "delivered_consume_auto_ack", "delivered_consume_manual_ack", "delivered_get_auto_ack",
    "delivered_get_manual_ack", "get_empty", "acknowledged",
)  # fmt: skip
RAFT = (
    "raft_log_commit_index", "raft_log_last_written_index", "raft_log_snapshot_index", "raft_term",
    "raft_entry_commit_latency_seconds", "raft_commit_latency_seconds",
)  # fmt: skip
ALERTS = (
    "alarms_memory_used_watermark", "alarms_free_disk_space_watermark", "alarms_file_descriptor_limit",
    "channel_messages_unroutable_dropped_total", "channel_messages_unroutable_returned_total",
)  # fmt: skip


def _series(text: str) -> Series:
    found: Series = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            key = (sample.name, frozenset(sample.labels.items()))
            assert key not in found, "Prometheus refuses a scrape that has a series twice"
            found[key] = sample.value
    return found


def _scrape(api: ApiDriver, path: str = "/metrics") -> Series:
    return _series(asyncio.run(api.read(path)))


def _value(series: Series, name: str, **labels: str) -> float:
    """The sum of all series of this name that have these labels."""
    return sum([value for (each, had), value in series.items() if each == name and labels.items() <= had])


@pytest.fixture
def api() -> ApiDriver:
    """A node whose client has published three messages, and has taken and acked one of two that it was sent."""
    api = ApiDriver()
    api.use_real_status()
    client = api.connect()
    client.send(1, m.ConfirmSelect())
    client.send(1, m.QueueDeclare(queue="q", durable=True))
    client.publish("q", b"a", b"b", b"c" * 2000)
    client.send(1, m.BasicQos(prefetch_count=2))
    client.send(1, m.BasicConsume(queue="q", consumer_tag="t"))
    client.send(1, m.BasicAck(delivery_tag=1))
    return api


@pytest.mark.parametrize("is_per_object", [False, True])
def test_metrics_port_names_queues_only_if_it_is_set_to(api: ApiDriver, is_per_object: bool) -> None:
    async def read() -> str:
        app = build_metrics_app(api.node.status, api.node, is_per_object=is_per_object)
        async with TestClient(TestServer(app)) as client, client.get("/metrics") as answer:
            return await answer.text()

    series = _series(asyncio.run(read()))
    assert _value(series, "rabbitmq_queue_messages_unacked") == 2
    assert _value(series, "rabbitmq_queue_messages_unacked", queue="q") == (2 if is_per_object else 0)


def test_official_dashboards_and_alert_rules_find_their_metrics(api: ApiDriver) -> None:
    names = {name for name, _ in _scrape(api)}
    wanted = [*OVERVIEW, *RAFT, *ALERTS, *[f"global_messages_{name}_total" for name in MESSAGES]]
    assert [name for name in wanted if f"rabbitmq_{name}" not in names] == []


def test_identity_says_whose_metrics_these_are(api: ApiDriver) -> None:
    """Dashboards join everything with this one metric, and choose by the endpoint."""
    for path, endpoint in (
        ("/metrics", "aggregated"),
        ("/metrics/per-object", "per-object"),
        ("/metrics/detailed?family=queue_metrics", "detailed"),
    ):
        found = [dict(labels) for name, labels in _scrape(api, path) if name == "rabbitmq_identity_info"]
        assert found == [
            {
                "rabbitmq_node": "n1",
                "rabbitmq_cluster": "warren",
                "rabbitmq_cluster_permanent_id": "warren",
                "rabbitmq_endpoint": endpoint,
            }
        ]


def test_messages_are_counted_where_they_go(api: ApiDriver) -> None:
    series = _scrape(api)
    exported = {
        name: _value(series, f"rabbitmq_global_messages_{name}_total")
        for name in ("received", "received_confirm", "confirmed", "routed", "delivered", "acknowledged")
    }
    assert exported == {
        "received": 3, "received_confirm": 3, "confirmed": 3, "routed": 3, "delivered": 3, "acknowledged": 1,
    }  # fmt: skip
    assert _value(series, "rabbitmq_queue_messages_unacked") == 2
    assert _value(series, "rabbitmq_queue_messages_ready") == 0
    assert _value(series, "rabbitmq_global_publishers") == 1
    assert _value(series, "rabbitmq_message_size_bytes_count") == 3


def test_publisher_counts_until_its_channel_ends() -> None:
    api = ApiDriver()
    client = api.connect()
    assert _value(_scrape(api), "rabbitmq_global_publishers") == 0
    client.publish("nowhere", b"a")
    client.publish("nowhere", b"b")
    assert _value(_scrape(api), "rabbitmq_global_publishers") == 1
    client.send(1, m.ChannelClose(reply_code=200))
    assert _value(_scrape(api), "rabbitmq_global_publishers") == 0


def test_per_queue_series_are_on_their_endpoints(api: ApiDriver) -> None:
    api.add_vhost('a "b"')
    api.add_user("eve", vhost='a "b"')
    api.connect("eve", 'a "b"').send(1, m.QueueDeclare(queue="x\\y", durable=True))
    strange = {"vhost": 'a "b"', "queue": "x\\y"}
    for path, prefix in (
        ("/metrics/per-object", "rabbitmq_"),
        ("/metrics/detailed?family=queue_coarse_metrics&family=queue_metrics", "rabbitmq_detailed_"),
        ("/metrics/queues", "warren_"),
    ):
        series = _scrape(api, path)
        assert _value(series, f"{prefix}queue_messages_unacked", vhost="/", queue="q") == 2
        assert series[f"{prefix}queue_consumers", frozenset(strange.items())] == 0
    only = _scrape(api, "/metrics/detailed?family=queue_coarse_metrics&vhost=%2F")
    assert {dict(labels).get("vhost", "/") for _, labels in only} == {"/"}


def test_detailed_series_are_selected_by_a_pattern_of_queue_names(api: ApiDriver) -> None:
    for name in ("eu.orders", "us.orders"):
        api("PUT", f"queues/%2F/{name}", {"durable": True})
    path = "/metrics/detailed?family=queue_metrics&family=queue_delivery_metrics&family=queue_latency_metrics"
    for pattern, names in (("orders", {"eu.orders", "us.orders"}), ("^(eu|q)", {"eu.orders", "q"})):
        series = _scrape(api, f"{path}&queue={pattern}")
        assert {dict(labels).get("queue") for _, labels in series} - {None} == names


def test_latencies_are_histograms_in_seconds(api: ApiDriver) -> None:
    series = _scrape(api)
    for name in ("confirm", "commit"):
        assert _value(series, f"warren_{name}_seconds_count") > 0
        assert _value(series, f"warren_{name}_seconds_bucket", le="10.0") > 0
    assert _value(series, "warren_flush_seconds_count") == 0


def test_per_queue_metrics_yield_to_the_event_loop() -> None:
    api = ApiDriver()
    client = api.connect()
    for number in range(2 * BATCH_LINES):
        client.send(1, m.QueueDeclare(queue=f"q{number}", durable=True))
    turns = 0

    async def count_turns() -> None:
        nonlocal turns
        async for _ in flatten(lines(api.view, "x_", (READY, CONSUMERS))):
            turns += 1

    asyncio.run(count_turns())
    assert turns == 2 + 2 * 2


def test_consumer_whose_client_is_gone_counts_for_no_protocol(api: ApiDriver) -> None:
    frontend = api.core.frontend
    frontend.counters.protocol_traffic("amqp10", "/")
    assert _value(_scrape(api), "rabbitmq_global_consumers") == 1
    (consumer,) = consumers_of(frontend).by_id.values()
    consumer.suspend()
    assert _value(_scrape(api), "rabbitmq_global_consumers") == 0


def test_alarm_that_is_raised_twice_is_one_series(monkeypatch: pytest.MonkeyPatch) -> None:
    alarms = [AlarmStatus("peer_slow_disk", f"the disk of {node} is slow", 1) for node in ("n2", "n3")]
    monkeypatch.setattr(status_source, "STATUS", replace(status_source.STATUS, alarms=alarms))
    assert _value(_scrape(ApiDriver()), "warren_alarm") == 1


def test_gauges_of_mqtt_add_up_over_the_processes_of_a_node(api: ApiDriver) -> None:
    """Each process has its own clients, and leads its own shards."""
    lines = asyncio.run(api.read("/metrics")).splitlines()
    ones = "\n".join([line if line.startswith("#") else f"{line.rpartition(' ')[0]} 1" for line in lines])

    async def merged() -> str:
        return b"".join([part async for part in merge({"n1": ones, "n1+2": ones})]).decode()

    families = text_string_to_metric_families(asyncio.run(merged()))
    gauges = [each for each in families if each.type == "gauge" and each.name.startswith("warren_mqtt_")]
    assert {sample.value for each in gauges for sample in each.samples} == {2}
