"""A pika message and a Celery task, instrumented by OpenTelemetry's own packages: `python otel_clients.py AMQP_URL`.

It runs in an environment of its own, for test_opentelemetry.py. It prints the two trace ids as JSON.
"""

import json
import sys
import threading

import pika
from celery import Celery
from celery.contrib.testing.worker import start_worker
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.instrumentation.celery import CeleryInstrumentor
from opentelemetry.instrumentation.pika import PikaInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor


def send_with_pika(url: str) -> None:
    """The consumer returns the message once."""

    def handle(channel, method, _properties, _body) -> None:
        if method.redelivered:
            channel.basic_ack(method.delivery_tag)
            channel.stop_consuming()
        else:
            channel.basic_nack(method.delivery_tag)

    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        channel.queue_declare("orders", durable=True)
        channel.confirm_delivery()
        channel.basic_publish("", "orders", b"{}", pika.BasicProperties(message_id="order-17"))
        channel.basic_consume("orders", handle)
        channel.start_consuming()


def send_with_celery(url: str) -> None:
    app, has_run = Celery("shop", broker=url), threading.Event()

    @app.task(name="bill")
    def bill() -> None:
        has_run.set()

    with start_worker(app, pool="solo", perform_ping_check=False, shutdown_timeout=60):
        bill.delay()
        assert has_run.wait(60)


def main(url: str) -> None:
    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    trace.set_tracer_provider(provider)
    PikaInstrumentor().instrument()
    CeleryInstrumentor().instrument()
    ids = {}
    for name, send in (("pika", send_with_pika), ("celery", send_with_celery)):
        with trace.get_tracer("shop").start_as_current_span(name) as span:
            ids[name] = f"{span.get_span_context().trace_id:032x}"
            send(url)
    provider.shutdown()
    print(json.dumps(ids), file=sys.__stdout__)


if __name__ == "__main__":
    main(sys.argv[1])
