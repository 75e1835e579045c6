"""7. Know that messages are safe: confirms.py COUNT, three ways to wait for the broker's word, and what came back"""

import itertools
import os
import sys
import warnings

import pika

warnings.filterwarnings("ignore", "BlockingConnection")  # pika 1.5 has a successor, which 1.4 lacks
URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")
QUEUE = "confirmed"
BATCH = 10
KEPT = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)
count = int(sys.argv[1])


def publish(window: int) -> int:
    """Publish so many messages at a time, and wait until all of them are confirmed before the next.

    A BlockingConnection waits for each confirm by itself, so this takes a connection with callbacks.
    """
    tags = iter(range(1, count + 1))  # a channel numbers its messages from 1
    unsafe, safe = set(), set()

    def publish_some(channel):
        for tag in itertools.islice(tags, window):
            channel.basic_publish("", QUEUE, str(tag).encode(), KEPT)
            unsafe.add(tag)
        if not unsafe:
            connection.close()

    def on_confirm(channel, confirm):
        last = confirm.delivery_tag  # with `multiple`, it stands for all before it too
        answered = {tag for tag in unsafe if tag <= last} if confirm.multiple else {last}
        unsafe.difference_update(answered)
        if isinstance(confirm, pika.spec.Basic.Ack):  # otherwise the broker has refused them
            safe.update(answered)
        if not unsafe:
            publish_some(channel)

    def on_channel(channel):
        channel.confirm_delivery(
            lambda frame: on_confirm(channel, frame.method), lambda _ok: publish_some(channel)
        )

    connection = pika.SelectConnection(
        pika.URLParameters(URL),
        on_open_callback=lambda opened: opened.channel(on_open_callback=on_channel),
        on_close_callback=lambda closed, _reason: closed.ioloop.stop(),
    )
    connection.ioloop.start()
    return len(safe)


def returned(channel) -> str:
    """A confirm says that the broker has done its part, even if no queue wanted the message: `mandatory` reports
    that.
    """
    channel.confirm_delivery()
    try:
        channel.basic_publish("", "no such queue", b"lost?", mandatory=True)
    except pika.exceptions.UnroutableError as error:
        return error.messages[0].method.reply_text
    return "nothing"


with pika.BlockingConnection(pika.URLParameters(URL)) as connection:
    channel = connection.channel()
    channel.queue_declare(QUEUE, durable=True)
    channel.queue_purge(QUEUE)
    print(f"one by one: {publish(1)} confirmed")
    print(f"in batches: {publish(BATCH)} confirmed")
    print(f"as they come: {publish(count)} confirmed")
    print(f"the queue holds {channel.queue_declare(QUEUE, passive=True).method.message_count}")
    print(f"came back: {returned(channel)}")
