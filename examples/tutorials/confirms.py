"""7. Know that messages are safe: confirms.py COUNT, three ways to wait for the broker's word, and what came back"""

import os
import queue
import sys

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")
QUEUE = "confirmed"
BATCH = 10
KEPT = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)
count = int(sys.argv[1])


def publish(connection: pika.Connection, window: int) -> int:
    """Publish so many messages at a time, and wait until all of them are confirmed before the next."""
    channel = connection.channel()
    confirms = queue.SimpleQueue()
    channel.confirm_delivery(confirms.put)
    for first in range(1, count + 1, window):
        tags = range(first, min(first + window, count + 1))  # a channel numbers its messages from 1
        for tag in tags:
            channel.basic_publish("", QUEUE, str(tag).encode(), KEPT)
        unsafe = set(tags)
        while unsafe:
            confirm = confirms.get(timeout=10).method
            assert isinstance(confirm, pika.spec.Basic.Ack), "the broker refused a message"
            if confirm.multiple:  # this one and all before it
                unsafe = {tag for tag in unsafe if tag > confirm.delivery_tag}
            else:
                unsafe.remove(confirm.delivery_tag)
    return count


def returned(connection: pika.Connection) -> str:
    """A confirm says that the broker has done its part, even if no queue wanted the message: `mandatory` reports
    that.
    """
    channel = connection.channel()
    answers = queue.SimpleQueue()
    channel.add_on_return_callback(lambda _channel, method, *_message: answers.put(method.reply_text))
    channel.confirm_delivery(lambda _confirm: answers.put("nothing"))
    channel.basic_publish("", "no such queue", b"lost?", mandatory=True)
    return answers.get(timeout=10)  # what comes back comes before its confirm


with pika.Connection(pika.URLParameters(URL)) as connection:
    channel = connection.channel()
    channel.queue_declare(QUEUE, durable=True)
    channel.queue_purge(QUEUE)
    print(f"one by one: {publish(connection, 1)} confirmed")
    print(f"in batches: {publish(connection, BATCH)} confirmed")
    print(f"as they come: {publish(connection, count)} confirmed")
    print(f"the queue holds {channel.queue_declare(QUEUE, passive=True).method.message_count}")
    print(f"came back: {returned(connection)}")
