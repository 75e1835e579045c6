"""In each scene a careless application does its worst, and then the careful one works beside it.

The argument names the scene. The program prints `ended`, and keeps its clients connected until it is killed. Without an
argument, it prints the names of the scenes.
"""

import asyncio
import contextlib
import os
import sys
import threading
import time
import traceback
from itertools import islice

import careful
import pika
from careful import MIB, durable_queue
from clients import (
    STREAM_LOGIN,
    in_background,
    kept,
    mqtt_client,
    pika_channel,
    proton_connection,
    py_amqp_channel,
    stomp_subscriber,
)  # fmt: skip
lazy import amqp
lazy import proton
lazy import rstream
lazy from proton.reactor import ReceiverOption

BACKLOG_MIB = 120
"""More than a node of 512 MiB keeps in memory for its subscribers."""
DEAD_LETTERS_MIB = 300
"""More than the bound of a queue's waiting dead letters."""
SCENES = {}


def scene(function):
    SCENES[function.__name__] = function
    return function


def carelessly(function, *arguments):
    """Run it in the background. The broker may close this client, which the careless application does not notice."""

    def run():
        with contextlib.suppress(OSError, pika.exceptions.AMQPError, amqp.AMQPError):
            function(*arguments)

    return in_background(run)


def own_queue(channel, topic):
    name = channel.queue_declare("", exclusive=True).method.queue
    channel.queue_bind(name, "amq.topic", topic)
    return name


def freeze(*_):
    threading.Event().wait()


# Subscribers


@scene
def amqp_subscriber_stops_reading(topic):
    channel = pika_channel()
    channel.basic_consume(own_queue(channel, topic), freeze, auto_ack=True)
    careful.orders_by_amqp(topic, BACKLOG_MIB)


@scene
def amqp_subscriber_never_acks(topic):
    channel = pika_channel()
    channel.basic_consume(own_queue(channel, topic), lambda *_: None)
    carelessly(channel.start_consuming)
    careful.orders_by_amqp10(topic, BACKLOG_MIB)


@scene
def stomp_subscriber_stops_reading(topic):
    stomp_subscriber(f"/topic/{topic}", freeze)
    careful.orders_by_amqp(topic, BACKLOG_MIB)


@scene
def amqp10_subscriber_gives_no_credit(topic):
    """The careful application sends to its temporary queue, as a server does with replies."""

    class Temporary(ReceiverOption):
        """RabbitMQ makes a dynamic node only with these fields."""

        def apply(self, link):
            link.source.expiry_policy = proton.Terminus.EXPIRE_WITH_LINK
            link.source.capabilities.put_object(
                proton.Array(proton.UNDESCRIBED, proton.Data.SYMBOL, "temporary-queue")
            )

    receiver = kept(proton_connection().create_receiver(None, credit=0, dynamic=True, options=Temporary()))
    sender = proton_connection().create_sender(receiver.link.remote_source.address)
    for body in careful.numbered(BACKLOG_MIB, MIB):
        sender.send(proton.Message(body, inferred=True))
    careful.orders_by_amqp10(topic, 10)


@scene
def mqtt_subscribers_stop_reading(topic):
    for number in range(3):
        mqtt_client(f"viewer-{number}", "cameras/#", qos=0)
    careful.publish_by_mqtt("camera", "cameras/door", careful.numbered(1_000, 50_000))
    careful.burst_by_mqtt(topic, 1_000, 2_000)


@scene
def mqtt_subscribers_never_ack(topic):
    for expiry_s in (0, 3_600):
        mqtt_client(f"device-{expiry_s}", topic, manual_ack=True, SessionExpiryInterval=expiry_s).loop_start()
    careful.orders_by_stomp(topic, 200, 100_000)


@scene
def stream_reader_stops_reading(stream):
    async def subscribe():
        async with rstream.Producer(**STREAM_LOGIN) as producer:
            await producer.create_stream(stream)
        await kept(rstream.Consumer(**STREAM_LOGIN)).subscribe(stream, freeze, initial_credit=1_000)

    kept(asyncio.new_event_loop()).run_until_complete(subscribe())
    asyncio.run(careful.orders_by_stream(stream, 200, MIB // 4))


@scene
def rpc_caller_stops_reading(name):
    durable_queue(name)
    in_background(careful.serve_reports, name)
    channel, asked = pika_channel(), pika.BasicProperties(reply_to="amq.rabbitmq.reply-to")
    channel.basic_consume(asked.reply_to, freeze, auto_ack=True)
    channel.confirm_delivery()
    for _ in range(2 * BACKLOG_MIB):
        channel.basic_publish("", name, b"%d" % MIB, asked)
    careful.call(name)


# Workers


@scene
def worker_without_prefetch_stops_reading(topic):
    """What its socket has not taken goes to the other worker."""
    name = durable_queue(topic, topic)
    pika_channel().basic_consume(name, freeze)
    careful.publish(topic, careful.numbered(1_000, 100_000))
    assert len(list(islice(map(len, careful.work_on(name)), 600))) == 600


@scene
def worker_always_requeues(topic):
    def requeue():
        for method, _, _ in channel.consume(name):
            channel.basic_reject(method.delivery_tag, requeue=True)
            if is_done.is_set():
                return

    channel, is_done = pika_channel(), threading.Event()
    name = own_queue(channel, topic)
    channel.basic_qos(prefetch_count=1)
    carelessly(requeue)
    careful.orders_by_amqp(topic, BACKLOG_MIB)
    is_done.set()


def beside_rejecting_worker(topic, **arguments):
    def reject():
        for method, _, _ in islice(channel.consume(name), DEAD_LETTERS_MIB):
            channel.basic_reject(method.delivery_tag, requeue=False)

    name, channel = durable_queue(topic, topic, **arguments), pika_channel()
    channel.basic_qos(prefetch_count=10)
    worker = in_background(reject)
    careful.orders_by_amqp(topic, DEAD_LETTERS_MIB)
    worker.join()
    careful.orders_by_amqp(topic, 500, 100)


@scene
def dead_letter_exchange_is_forgotten(topic):
    beside_rejecting_worker(topic, x_dead_letter_exchange="never-declared")


@scene
def binding_of_dead_letters_is_forgotten(topic):
    beside_rejecting_worker(topic, x_dead_letter_exchange="amq.direct")


@scene
def dead_letter_queue_is_full(topic):
    failed = durable_queue(f"{topic}-failed", x_max_length=10, x_overflow="reject-publish")
    beside_rejecting_worker(topic, x_dead_letter_exchange="", x_dead_letter_routing_key=failed)


# Publishers


def until_sent_or_held(send, count):
    """Let so many clients call `send`, and return when each is done or has made no progress for a second.

    A broker may stop reading such a client, which only the time can tell.
    """

    def run(channel):
        for _ in send(channel):
            progress_s[0] = time.monotonic()

    channels = [py_amqp_channel() for _ in range(count)]
    progress_s = [time.monotonic()]
    for thread in [carelessly(run, channel) for channel in channels]:
        while thread.is_alive() and (left_s := progress_s[0] + 1 - time.monotonic()) > 0:
            thread.join(left_s)


@scene
def transactions_are_never_committed(topic):
    def send(channel):
        channel.tx_select()
        for body in careful.numbered(15, MIB):
            yield channel.basic_publish(amqp.Message(body), "amq.topic", topic)

    until_sent_or_held(send, 5)
    careful.orders_in_transactions(topic, 20)


@scene
def messages_are_half_sent(topic):
    def send(channel):
        number, write = channel.channel_id, channel.connection.transport.write
        write(pika.frame.Method(number, pika.spec.Basic.Publish(0, "amq.topic", topic)).marshal())
        write(pika.frame.Header(number, 15_000_000, pika.BasicProperties()).marshal())
        for _ in range(75):
            yield write(pika.frame.Body(number, bytes(100_000)).marshal())

    until_sent_or_held(send, 10)
    careful.orders_by_amqp(topic, 20)


@scene
def publishers_never_read_confirms_and_returns(topic):
    def send(channel):
        channel.confirm_select()
        for body in careful.numbered(300, 100_000):
            yield channel.basic_publish(amqp.Message(body), "amq.topic", "nobody", mandatory=True)

    until_sent_or_held(send, 8)
    asyncio.run(careful.orders_in_a_burst(topic, 60))


@scene
def all_of_them_at_once(topic):
    """The careless applications of the other scenes are still connected."""
    careful.orders_by_amqp(f"{topic}-amqp", 20)
    careful.orders_by_amqp10(f"{topic}-amqp10", 20)
    careful.orders_by_stomp(f"{topic}-stomp", 20, 100_000)
    careful.burst_by_mqtt(f"{topic}-mqtt", 1_000, 2_000)
    asyncio.run(careful.orders_by_stream(f"{topic}-stream", 20, MIB // 4))


def fail(error):
    """The careful application has failed, perhaps in one of its threads."""
    traceback.print_exception(error)
    print(f"fails: {error!r:.200}", flush=True)
    os._exit(1)


if __name__ == "__main__":
    if len(sys.argv) == 1:
        print(*SCENES)
        sys.exit()
    sys.excepthook, threading.excepthook = lambda _, error, __: fail(error), lambda each: fail(each.exc_value)
    SCENES[sys.argv[1]](sys.argv[1])
    print("ended", flush=True)
    sys.stdin.read()
    os._exit(0)
