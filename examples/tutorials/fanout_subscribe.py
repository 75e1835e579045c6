"""3. Receive every message that is published while this runs: fanout_subscribe.py"""

import os
import sys
import time

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")


def on_message(_channel, _method, _properties, body):
    print(f"received {body.decode()}", flush=True)


connection = pika.Connection(pika.URLParameters(URL))
channel = connection.channel()
channel.exchange_declare("news", exchange_type="fanout")
own = channel.queue_declare("", exclusive=True).method.queue  # a copy of everything for this program alone
channel.queue_bind(own, "news")
print("listening", flush=True)
channel.basic_consume(own, on_message, auto_ack=True)
while channel.is_open:  # pika delivers in a thread of its own
    time.sleep(1)
sys.exit("the channel was closed")
