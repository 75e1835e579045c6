"""Send an order to every service of the shop: order.py ITEM..."""

import json
import os
import sys
from queue import Queue

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")

with pika.Connection(pika.URLParameters(URL)) as connection:
    channel = connection.channel()
    answers = Queue()
    channel.confirm_delivery(answers.put)
    channel.exchange_declare("orders", exchange_type="fanout", durable=True)
    channel.basic_publish(
        exchange="orders",
        routing_key="",
        body=json.dumps({"items": sys.argv[1:]}, ensure_ascii=False).encode(),
        properties=pika.BasicProperties(content_type="application/json", delivery_mode=2),
    )
    if not isinstance(answers.get(timeout=30).method, pika.spec.Basic.Ack):  # waits until the order is safe
        sys.exit("the order was refused")
print("ordered", *sys.argv[1:], sep=" | ")
