"""1. Print what comes through a queue: hello_receive.py"""

import os
import sys
import time

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")


def receive(_channel, _method, _properties, body):
    print(f"received {body.decode()}", flush=True)


connection = pika.Connection(pika.URLParameters(URL))
channel = connection.channel()
channel.queue_declare("hello", durable=True)
print("waiting", flush=True)
channel.basic_consume("hello", receive, auto_ack=True)
while channel.is_open:  # pika delivers in a thread of its own
    time.sleep(1)
sys.exit("the channel was closed")
