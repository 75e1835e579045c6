"""Show log lines as they come: watch.py SEVERITY..."""

import os
import sys
import time

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")


def show(_channel, method, _properties, body):
    print(f"{method.routing_key}: {body.decode()}", flush=True)


connection = pika.Connection(pika.URLParameters(URL))
channel = connection.channel()
channel.exchange_declare("logs", exchange_type="direct")
own = channel.queue_declare("", exclusive=True).method.queue  # named by the broker, gone with this program
for severity in sys.argv[1:]:
    channel.queue_bind(own, "logs", routing_key=severity)
print("watching", *sys.argv[1:], flush=True)
channel.basic_consume(own, show, auto_ack=True)
while channel.is_open:  # pika delivers in a thread of its own
    time.sleep(1)
sys.exit("the channel was closed")
