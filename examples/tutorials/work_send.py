"""2. Queue tasks for whichever worker is free: work_send.py TASK..."""

import os
import sys

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")

with pika.Connection(pika.URLParameters(URL)) as connection:
    channel = connection.channel()
    channel.queue_declare("work", durable=True)
    for task in sys.argv[1:]:
        kept = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)
        channel.basic_publish("", "work", task.encode(), kept)
print(f"sent {len(sys.argv) - 1}")
