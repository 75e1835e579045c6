"""Starts one node of RabbitMQ and one of Warren, each with its HTTP API."""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from bench.clusters import SCRATCH
from integration.differential.api.responses import Broker
from integration.differential.brokers import MANAGEMENT_OFFSET, rabbitmq
from integration.harness import HOST, Cluster


@contextlib.contextmanager
def both_apis() -> Iterator[tuple[Broker, Broker]]:
    """RabbitMQ and Warren. Raises Missing."""
    with (
        rabbitmq(("rabbitmq_management",)) as (host, port),
        tempfile.TemporaryDirectory(prefix="warren-differential-", dir=SCRATCH) as folder,
        Cluster(Path(folder), nodes=1) as cluster,
        contextlib.closing(Broker(host, port + MANAGEMENT_OFFSET, amqp_port=port)) as one,
        contextlib.closing(Broker(HOST, cluster.nodes[0].http, amqp_port=cluster.nodes[0].amqp)) as other,
    ):
        yield one, other
