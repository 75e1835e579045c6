"""A shovel that reads a stream, and the crashes and restarts after which it must find its place."""

import copy

from node.broker.version import NEWEST

STREAM = {"x-queue-type": "stream"}


def write(site, *bodies, **arguments):
    return site.there.queue("in", *bodies, queue_type="stream", **arguments)


def shovel(site, start="first", seconds=3, **keys):
    arguments = {} if start is None else {"x-stream-offset": start}
    site.shovel(src_uri="amqp://there", src_consumer_args=arguments, seconds=seconds, **keys)


def crash(site):
    for wire in site.network.wires:
        wire.cut()
    site.manager.abort()
    site.start_manager()


def snapshot(broker):
    return copy.deepcopy(broker.disk.durable)


def restart(broker, durable=None):
    """With the disk as it was at a `snapshot`, or as it is."""
    network = broker.network
    tickers, network.tickers = network.tickers, []
    for wire in network.wires:
        if wire.broker is broker:
            wire.cut()
    network.settle()
    network.tickers = tickers
    broker.disk.durable = durable or broker.disk.durable
    broker.disk.crash(0)
    broker.start(NEWEST)
