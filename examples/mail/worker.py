"""Write mails whose template matches: worker.py PATTERN, like "*.en" or "invoice.#"."""

import os
import sys
import time

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")
TEMPLATES = {
    "welcome.en": "Welcome, {}!",
    "welcome.ko": "{}님, 환영합니다!",
    "invoice.en": "Dear {}, your invoice is attached.",
    "invoice.ko": "{}님, 청구서를 첨부합니다.",
}
pattern = sys.argv[1]


def write(channel, method, _properties, body):
    template = TEMPLATES.get(method.routing_key)
    if template is None:
        channel.basic_reject(method.delivery_tag, requeue=False)  # it would fail again, so it is not put back
        return
    print(template.format(body.decode()), flush=True)
    channel.basic_ack(method.delivery_tag)


connection = pika.Connection(pika.URLParameters(URL))
channel = connection.channel()
channel.exchange_declare("mail", exchange_type="topic", durable=True)
channel.queue_declare(f"mail {pattern}", durable=True)  # workers with one pattern share a queue, and the work
channel.queue_bind(f"mail {pattern}", "mail", routing_key=pattern)
channel.basic_qos(prefetch_count=1)
print(f"waiting for {pattern}", flush=True)
channel.basic_consume(f"mail {pattern}", write)
while channel.is_open:  # pika delivers in a thread of its own
    time.sleep(1)
sys.exit("the channel was closed")
