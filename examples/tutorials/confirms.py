"""7. Know that messages are safe: confirms.py COUNT, three ways to wait for the broker's word, and what came back"""

import os
import sys
from queue import Queue

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")
QUEUE = "confirmed"
BATCH = 10
KEPT = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)
count = int(sys.argv[1])


def publish(channel, window: int) -> int:
    """Publish so many messages at a time, and wait until all of them are confirmed before the next."""
    answers, safe = Queue(), set()
    channel.confirm_delivery(answers.put)
    tags = range(1, count + 1)  # a new channel numbers its messages from 1
    for start in range(0, count, window):
        batch = tags[start : start + window]
        for tag in batch:
            channel.basic_publish("", QUEUE, str(tag).encode(), KEPT)
        unsafe = set(batch)
        while unsafe:
            confirm = answers.get(timeout=30).method
            last = confirm.delivery_tag  # with `multiple`, it stands for all before it too
            answered = {tag for tag in unsafe if tag <= last} if confirm.multiple else {last}
            unsafe -= answered
            if isinstance(confirm, pika.spec.Basic.Ack):  # otherwise the broker has refused them
                safe |= answered
    return len(safe)


def returned(channel) -> str:
    """A confirm says that the broker has done its part, even if no queue wanted the message: `mandatory` reports
    that.
    """
    answers, reasons = Queue(), []
    channel.confirm_delivery(answers.put)
    channel.add_on_return_callback(lambda _channel, method, *_: reasons.append(method.reply_text))
    channel.basic_publish("", "no such queue", b"lost?", mandatory=True)
    answers.get(timeout=30)  # a return comes before its confirm
    return reasons[0] if reasons else "nothing"


with pika.Connection(pika.URLParameters(URL)) as connection:
    channel = connection.channel()
    channel.queue_declare(QUEUE, durable=True)
    channel.queue_purge(QUEUE)
    print(f"one by one: {publish(connection.channel(), 1)} confirmed")
    print(f"in batches: {publish(connection.channel(), BATCH)} confirmed")
    print(f"as they come: {publish(connection.channel(), count)} confirmed")
    print(f"the queue holds {channel.queue_declare(QUEUE, passive=True).method.message_count}")
    print(f"came back: {returned(channel)}")
