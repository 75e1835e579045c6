"""rstream. integration/stream/clients.py describes the input and the output."""

import asyncio
import contextlib
import itertools
import os
import sys
import time

import rstream
from rstream import AMQPMessage, CompressionType, ConsumerOffsetSpecification, OffsetType, RawMessage

NAME = os.environ["NAME"]
LOGIN = {"host": "127.0.0.1", "port": int(os.environ["PORT"]), "username": "guest", "password": "guest"}
BURST = 10
CONFIRM_S_MAX = 10


def text_of(message):
    return bytes(message.body).decode()


async def created(suffix):
    async with rstream.Producer(**LOGIN) as producer:
        await producer.create_stream(f"{NAME}.{suffix}")
    return f"{NAME}.{suffix}"


async def publish(stream, *texts, **options):
    async with rstream.Producer(**LOGIN, **options) as producer:
        for text in texts:
            await producer.send_wait(stream, AMQPMessage(body=text.encode()))


@contextlib.asynccontextmanager
async def reading(stream, start=OffsetType.FIRST, offset=None, **options):
    """Yields the consumer, and a function that waits for so many texts."""
    inbox = asyncio.Queue()

    async def take(count):
        return " ".join([await inbox.get() for _ in range(count)])

    async with rstream.Consumer(**LOGIN) as consumer:
        await consumer.subscribe(
            stream,
            lambda message, _: inbox.put_nowait(text_of(message)),
            decoder=rstream.amqp_decoder,
            offset_specification=ConsumerOffsetSpecification(start, offset),
            **options,
        )
        yield consumer, take


async def read(stream, count, *start, **options):
    async with reading(stream, *start, **options) as (_, take):
        return await take(count)


async def compressed():
    stream = await created("compressed")
    async with rstream.Producer(**LOGIN) as producer:
        for name, codec in (("none", CompressionType.No), ("gzip", CompressionType.Gzip)):
            await producer.send_sub_entry(stream, [AMQPMessage(body=name.encode())] * 2, codec)
        print("compressed:", await read(stream, 4))


async def offsets():
    stream = await created("offsets")
    await publish(stream, "a", "b", "c")
    await asyncio.sleep(0.5)
    between_ms = int(time.time() * 1000)
    await asyncio.sleep(0.5)
    await publish(stream, "d")
    print("first:", await read(stream, 4))
    print("offset:", await read(stream, 2, OffsetType.OFFSET, 2))
    print("last:", await read(stream, 1, OffsetType.LAST))
    print("time:", await read(stream, 1, OffsetType.TIMESTAMP, between_ms))
    async with reading(stream, OffsetType.NEXT) as (consumer, take):
        await publish(stream, "e")
        print("next:", await take(1))
        await consumer.store_offset(stream, "reader", 2)
        print("stored offset:", await consumer.query_offset(stream, "reader"))


async def deduplication():
    stream = await created("named")
    async with rstream.Producer(**LOGIN) as producer:
        for number in (1, 2, 2, 1, 3):
            message = RawMessage(bytes(AMQPMessage(body=b"%d" % number)), number)
            await producer.send_wait(stream, message, "writer")
    print("deduplicated:", await read(stream, 3))


async def filters():
    async def region(message):
        return message.body[:2].decode()

    stream = await created("filtered")
    await publish(stream, "us1", "eu2", "us3", "eu4", filter_value_extractor=region)
    wanted = rstream.FilterConfiguration(["eu"], lambda message: text_of(message).startswith("eu"))
    print("filtered:", await read(stream, 2, filter_input=wanted))


async def single_active_consumer():
    async def after_stored(_is_active, context):
        try:
            stored = await context.consumer.query_offset(stream, "group")
        except rstream.OffsetNotFound:
            stored = -1
        return rstream.OffsetSpecification(OffsetType.OFFSET, stored + 1)

    def member():
        properties = {"single-active-consumer": "true", "name": "group"}
        return reading(stream, properties=properties, consumer_update_listener=after_stored)

    stream = await created("group")
    async with member() as (first, take_first), member() as (_, take_second):
        await publish(stream, "a")
        print("active:", await take_first(1))
        await first.store_offset(stream, "group", 0)
        await first.query_offset(stream, "group")
        await first.close()
        await publish(stream, "b")
        print("successor:", await take_second(1))


async def super_stream():
    async def key(message):
        return message.body.decode()

    options, inbox = {**LOGIN, "super_stream": f"{NAME}.super"}, asyncio.Queue()
    partitions = rstream.SuperStreamCreationOption(3)
    async with (
        rstream.SuperStreamProducer(
            **options, routing_extractor=key, super_stream_creation_option=partitions
        ) as producer,
        rstream.SuperStreamConsumer(**options) as consumer,
    ):
        for number in range(30):
            await producer.send(AMQPMessage(body=b"%d" % number))
        await consumer.subscribe(lambda message, context: inbox.put_nowait((bytes(message), context.stream)))
        seen = dict([await inbox.get() for _ in range(30)])
    print(f"super stream: {len(seen)} from {len(set(seen.values()))} partitions")


async def scenes():
    for scene in (compressed, offsets, deduplication, filters, single_active_consumer, super_stream):
        await scene()


async def send_burst(producer, stream, numbers):
    """The bodies are bare bytes, as in rstream's own examples."""
    statuses = asyncio.Queue()
    batch = [RawMessage(b"%d" % number, number) for number in numbers]
    await producer.send_batch(stream, batch, "writer", statuses.put_nowait)
    return all([(await statuses.get()).is_confirmed for _ in numbers])


async def publish_for_ever(stream):
    producer = rstream.Producer(**LOGIN)
    for first in itertools.count(1, BURST):
        numbers, is_confirmed = range(first, first + BURST), False
        while not is_confirmed:
            await asyncio.sleep(0.05)
            try:
                is_confirmed = await asyncio.wait_for(send_burst(producer, stream, numbers), CONFIRM_S_MAX)
            except Exception as error:
                print(repr(error), file=sys.stderr)
        print("\n".join(f"confirmed: {number}" for number in numbers))


async def consume_for_ever(stream):
    """By default, a consumer of rstream does not reconnect."""
    start = ConsumerOffsetSpecification(OffsetType.OFFSET, 0)

    def receive(message, context):
        print(f"received: {int(message)}")
        start.offset = context.offset + 1

    while True:
        lost = asyncio.Event()
        try:
            consumer = rstream.Consumer(**LOGIN, on_close_handler=lambda info, lost=lost: lost.set())
            await consumer.subscribe(stream, receive, offset_specification=start)
            await lost.wait()
            await consumer.close()
        except Exception as error:
            print(repr(error), file=sys.stderr)
        await asyncio.sleep(0.2)


async def load():
    stream = await created("live")
    await asyncio.gather(publish_for_ever(stream), consume_for_ever(stream))


asyncio.run({"scenes": scenes, "load": load}[sys.argv[1]]())
