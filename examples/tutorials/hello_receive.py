"""1. Print what comes through a queue: hello_receive.py"""

import os
import warnings

import pika

warnings.filterwarnings("ignore", "BlockingConnection")  # pika 1.5 has a successor, which 1.4 lacks
URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")


def receive(_channel, _method, _properties, body):
    print(f"received {body.decode()}", flush=True)


connection = pika.BlockingConnection(pika.URLParameters(URL))
channel = connection.channel()
channel.queue_declare("hello", durable=True)
print("waiting", flush=True)
channel.basic_consume("hello", receive, auto_ack=True)
channel.start_consuming()
