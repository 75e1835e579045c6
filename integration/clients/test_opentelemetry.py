"""Real nodes that export spans: to OpenTelemetry's collector, and to a port that never answers.

TEST_OTELCOL names a collector with the receiver `otlp` and the exporter `debug`. TEST_OTEL_PYTHON names a Python with
pika, celery, opentelemetry-sdk, opentelemetry-exporter-otlp-proto-http, opentelemetry-instrumentation-pika and
opentelemetry-instrumentation-celery. Name one version for both of the last two, or pip searches for a long time.
"""

import json
import os
import re
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pika
import pytest

from integration.harness import ANSWER_S_MAX, HOST, READY_S_MAX, Cluster, claim_ports, wait_for

COLLECTOR, PYTHON = os.environ.get("TEST_OTELCOL", ""), os.environ.get("TEST_OTEL_PYTHON", "")
_SPAN = re.compile(r"Trace ID +: (\w+)\s+Parent ID +: (\w*)\s+ID +: (\w+)\s+Name +: (.*)")

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]


class Span(NamedTuple):
    trace_id: str
    parent_id: str
    id: str
    name: str


class Collector(NamedTuple):
    ports: dict[str, int]
    log: Path

    def trace(self, trace_id: str) -> list[Span]:
        return [Span(*found) for found in _SPAN.findall(self.log.read_text()) if found[0] == trace_id]


@pytest.fixture(autouse=True)
def _without_outside_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.startswith("OTEL_")]:
        monkeypatch.delenv(name)


@pytest.fixture
def collector(tmp_path: Path) -> Iterator[Collector]:
    lock, port = claim_ports(2)
    protocols = {"http": {"endpoint": f"{HOST}:{port}"}, "grpc": {"endpoint": f"{HOST}:{port + 1}"}}
    config = {
        "receivers": {"otlp": {"protocols": protocols}},
        "exporters": {"debug": {"verbosity": "detailed", "use_internal_logger": False}},
        "service": {
            "telemetry": {"metrics": {"level": "none"}},
            "pipelines": {"traces": {"receivers": ["otlp"], "exporters": ["debug"]}},
        },
    }
    file, log = tmp_path / "collector.yaml", tmp_path / "collector.log"
    file.write_text(json.dumps(config))
    with (
        lock,
        log.open("w") as out,
        subprocess.Popen([COLLECTOR, "--config", file], stdout=out, stderr=out) as process,
    ):
        try:
            assert wait_for(lambda: "Everything is ready" in log.read_text(), READY_S_MAX), log.read_text()
            yield Collector({"http/protobuf": port, "grpc": port + 1}, log)
        finally:
            process.terminate()


@pytest.mark.skipif(not (COLLECTOR and PYTHON), reason="set TEST_OTELCOL and TEST_OTEL_PYTHON")
@pytest.mark.parametrize("protocol", ["http/protobuf", "grpc"])
def test_pika_and_celery_have_one_trace_each_with_the_brokers_spans(
    collector: Collector, protocol: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = os.environ | {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{HOST}:{collector.ports['http/protobuf']}"}
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://{HOST}:{collector.ports[protocol]}")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
    expected = {
        "pika": ["deliver orders", "deliver orders", "publish amq.default", "wait orders", "wait orders"],
        "celery": ["deliver celery", "publish amq.default", "wait celery"],
    }
    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        command = [PYTHON, "-P", Path(__file__).with_name("otel_clients.py"), cluster["n2"].url]
        done = subprocess.run(command, env=own, capture_output=True, text=True, timeout=90, check=False)
        assert done.returncode == 0, done.stderr
        total = sum(map(len, expected.values()))
        wait_for(
            lambda: sum(each.metric("warren_spans_exported_total") for each in cluster.nodes) >= total,
            ANSWER_S_MAX,
            0.5,
        )
    for client, trace_id in json.loads(done.stdout).items():
        spans = collector.trace(trace_id)
        by_id = {span.id: span for span in spans}
        brokers = [span for span in spans if span.name in expected[client]]
        assert (sorted(span.name for span in brokers), len(by_id)) == (expected[client], len(spans)), spans
        (producer,) = {by_id[span.parent_id] for span in brokers}
        assert [span.name for span in spans if span.parent_id not in by_id] == [client]
        assert [span for span in spans if span.parent_id == producer.id and span not in brokers], (
            "no consumer's span"
        )


def test_collector_that_hangs_holds_neither_clients_nor_the_shutdown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its requests have no timeout, and some variables are wrong."""
    properties = pika.BasicProperties(headers={"traceparent": f"00-{'1' * 32}-{'2' * 16}-01"})
    with socket.create_server((HOST, 0)) as silent:
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://{HOST}:{silent.getsockname()[1]}")
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "0")
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "key=hush,hush")
        monkeypatch.setenv("OTEL_TRACES_SAMPLER", "xray")
        silent.settimeout(ANSWER_S_MAX)
        with Cluster(tmp_path, nodes=1) as cluster:
            node = cluster["n1"]
            with pika.BlockingConnection(pika.URLParameters(node.url)) as connection:
                channel = connection.channel()
                channel.confirm_delivery()
                channel.queue_declare("q", durable=True)
                channel.basic_publish("", "q", b"first", properties)
                request, _ = silent.accept()
                channel.basic_publish("", "q", b"second", properties)
                assert [channel.basic_get("q", auto_ack=True)[2] for _ in range(2)] == [b"first", b"second"]
            with request:
                assert node.stop() == 0
    assert "spans are dropped: the node stops" in node.log()
    assert "hush" not in node.log()
