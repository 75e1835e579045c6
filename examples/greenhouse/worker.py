"""Takes the readings of all sensors from an AMQP queue, and decides about the windows: worker.py"""

import os
import sys
import time

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")
TOO_WARM = 28


def handle(channel, method, _properties, body):
    bed = method.routing_key.split(".")[1]  # the topic greenhouse/BED/temperature, with dots
    window = "open" if float(body) > TOO_WARM else "shut"
    print(f"{bed} has {body.decode()} °C: window {window}", flush=True)
    channel.basic_publish("amq.topic", f"greenhouse.{bed}.window", window.encode())
    channel.basic_ack(method.delivery_tag)


connection = pika.Connection(pika.URLParameters(URL))
channel = connection.channel()
channel.queue_declare("greenhouse.readings", durable=True)
channel.queue_bind("greenhouse.readings", "amq.topic", "greenhouse.*.temperature")
channel.basic_qos(prefetch_count=10)
print("waiting for readings", flush=True)
channel.basic_consume("greenhouse.readings", handle)
while channel.is_open:  # pika delivers in a thread of its own
    time.sleep(1)
sys.exit("the channel was closed")
