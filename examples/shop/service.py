"""A service of the shop: service.py stock, service.py payment or service.py mail."""

import json
import os
import sys
import time

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")
service = sys.argv[1]


def handle(channel, method, _properties, body):
    print(f"{service} handles", *json.loads(body)["items"], sep=" | ", flush=True)
    channel.basic_ack(method.delivery_tag)  # only now the order leaves the queue


connection = pika.Connection(pika.URLParameters(URL))
channel = connection.channel()
channel.exchange_declare("orders", exchange_type="fanout", durable=True)
channel.queue_declare(f"orders.{service}", durable=True)  # of its own, so that each service gets each order
channel.queue_bind(f"orders.{service}", "orders")
channel.basic_qos(prefetch_count=10)
print(f"{service} waits for orders", flush=True)
channel.basic_consume(f"orders.{service}", handle)
while channel.is_open:  # pika delivers in a thread of its own
    time.sleep(1)
sys.exit("the channel was closed")
