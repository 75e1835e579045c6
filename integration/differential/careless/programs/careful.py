"""The careful application. It waits for each confirm, acknowledges what it gets, and checks that nothing is missing.

Each function returns when its work is done. It never gives up, so a broker that holds it up makes it hang.
"""

import asyncio
import os
import queue
import uuid
from itertools import islice

import pika
from clients import (
    AMQP_PORT,
    HOST,
    STREAM_LOGIN,
    in_background,
    mqtt_client,
    pika_channel,
    proton_connection,
    stomp_subscriber,
)
lazy import aio_pika
lazy import proton
lazy import rstream

MIB = 1 << 20
PERSISTENT = pika.BasicProperties(delivery_mode=2)


def numbered(count, size_bytes):
    """Bodies that cannot be compressed."""
    rest = os.urandom(size_bytes - 8)
    return (b"%08d" % number + rest for number in range(count))


def assert_complete(bodies, count):
    numbers = [int(body[:8]) for body in islice(bodies, count)]
    assert numbers == list(range(count)), f"it got {numbers}"


def durable_queue(name, topic="", **arguments):
    """It gets what is published to `amq.topic` with that routing key."""
    channel = pika_channel()
    arguments = {key.replace("_", "-"): value for key, value in arguments.items()}
    channel.queue_declare(name, durable=True, arguments=arguments)
    if topic:
        channel.queue_bind(name, "amq.topic", topic)
    return name


def publish(topic, bodies):
    channel = pika_channel()
    channel.confirm_delivery()
    for body in bodies:
        channel.basic_publish("amq.topic", topic, body, PERSISTENT)


def work_on(name):
    """Yields the bodies of a queue, each after its ack."""
    channel = pika_channel()
    channel.basic_qos(prefetch_count=10)
    for method, _, body in channel.consume(name):
        channel.basic_ack(method.delivery_tag)
        yield body


def orders_by_amqp(topic, count, size_bytes=MIB):
    name = durable_queue(f"orders-{uuid.uuid4()}", topic)
    publisher = in_background(publish, topic, numbered(count, size_bytes))
    assert_complete(work_on(name), count)
    publisher.join()


async def orders_in_a_burst(topic, count):
    """It sends them all before it waits for their confirms."""
    name = durable_queue(f"orders-{uuid.uuid4()}", topic)
    async with await aio_pika.connect(host=HOST, port=AMQP_PORT, heartbeat=0) as connection:
        exchange = await (await connection.channel()).get_exchange("amq.topic")
        messages = [aio_pika.Message(body, delivery_mode=2) for body in numbered(count, MIB)]
        await asyncio.gather(*[exchange.publish(each, topic) for each in messages])
    assert_complete(work_on(name), count)


def orders_in_transactions(topic, count):
    name, channel = durable_queue(f"orders-{uuid.uuid4()}", topic), pika_channel()
    channel.tx_select()
    for body in numbered(count, MIB):
        channel.basic_publish("amq.topic", topic, body, PERSISTENT)
        channel.tx_commit()
    assert_complete(work_on(name), count)


def orders_by_amqp10(topic, count, size_bytes=MIB):
    name, connection = durable_queue(f"orders-{uuid.uuid4()}", topic), proton_connection()
    sender = connection.create_sender(f"/exchanges/amq.topic/{topic}")
    receiver = connection.create_receiver(f"/queues/{name}")
    for body in numbered(count, size_bytes):
        sender.send(proton.Message(body, durable=True, inferred=True))
        message = receiver.receive()
        assert message.body == body
        receiver.accept()


def orders_by_stomp(topic, count, size_bytes=MIB):
    frames = queue.SimpleQueue()
    connection = stomp_subscriber(f"/topic/{topic}", frames.put, "client-individual")
    for body in numbered(count, size_bytes):
        connection.send(f"/topic/{topic}", body)
        frame = frames.get()
        assert frame.body == body
        connection.ack(frame.headers["ack"])


def publish_by_mqtt(client_id, topic, bodies):
    client = mqtt_client(client_id)
    client.loop_start()
    for sent in [client.publish(topic, body, qos=1) for body in bodies]:
        sent.wait_for_publish()


def burst_by_mqtt(topic, count, size_bytes):
    """The subscriber is busy until the whole burst is published."""
    subscriber, payloads = mqtt_client(f"{topic}-subscriber", topic, ReceiveMaximum=20), queue.SimpleQueue()
    subscriber.on_message = lambda _client, _data, message: payloads.put(message.payload)
    subscriber.on_disconnect = lambda *_: payloads.put(None)
    publish_by_mqtt(f"{topic}-publisher", topic, numbered(count, size_bytes))
    subscriber.loop_start()
    assert_complete(iter(payloads.get, None), count)


async def orders_by_stream(stream, count, size_bytes):
    bodies = asyncio.Queue()
    async with rstream.Producer(**STREAM_LOGIN) as producer, rstream.Consumer(**STREAM_LOGIN) as consumer:
        await producer.create_stream(stream, exists_ok=True)
        await consumer.subscribe(stream, lambda body, _: bodies.put_nowait(body))
        for body in numbered(count, size_bytes):
            await producer.send_wait(stream, body, timeout=None)
            assert await bodies.get() == body


def serve_reports(name):
    """Answers each request with as many bytes as it names."""
    channel = pika_channel()
    channel.basic_qos(prefetch_count=1)
    for method, properties, body in channel.consume(name):
        channel.basic_publish("", properties.reply_to, os.urandom(int(body)))
        channel.basic_ack(method.delivery_tag)


def call(name):
    """Asks for a small report, by direct reply-to."""
    channel = pika_channel()
    channel.basic_consume("amq.rabbitmq.reply-to", lambda *_: channel.stop_consuming(), auto_ack=True)
    channel.basic_publish("", name, b"1", pika.BasicProperties(reply_to="amq.rabbitmq.reply-to"))
    channel.start_consuming()
