"""Appends three sales to a stream, and reads those that it has not seen yet: sales.py"""

import asyncio
import os
from urllib.parse import urlsplit

from rstream import (
    AMQPMessage,
    Consumer,
    ConsumerOffsetSpecification,
    OffsetNotFound,
    OffsetType,
    Producer,
    amqp_decoder,
)

URL = urlsplit(os.environ.get("STREAM_URL", "rabbitmq-stream://guest:guest@127.0.0.1:5552"))
LOGIN = {"host": URL.hostname, "port": URL.port, "username": URL.username, "password": URL.password}
STREAM, READER = "sales.log", "bookkeeping"
ITEMS = (b"cup", b"pot", b"spoon")


async def sell():
    async with Producer(**LOGIN) as producer:
        await producer.create_stream(STREAM, {"max-age": "7D"}, exists_ok=True)
        for item in ITEMS:
            await producer.send_wait(STREAM, AMQPMessage(body=item))  # returns at the confirm


async def keep_books():
    inbox = asyncio.Queue()
    async with Consumer(**LOGIN) as consumer:
        try:
            start = await consumer.query_offset(STREAM, READER) + 1
        except OffsetNotFound:
            start = 0
        await consumer.subscribe(
            STREAM,
            lambda message, context: inbox.put_nowait((context.offset, message)),
            decoder=amqp_decoder,
            offset_specification=ConsumerOffsetSpecification(OffsetType.OFFSET, start),
        )
        for _ in ITEMS:
            offset, message = await inbox.get()
            print(offset, bytes(message.body).decode())
        await consumer.store_offset(STREAM, READER, offset)
        print("stored", await consumer.query_offset(STREAM, READER))


asyncio.run(sell())
asyncio.run(keep_books())
