"""5. Subscribe by pattern (* one word, # any number): topic_subscribe.py PATTERN..., like garden.# or *.north.*"""

import os
import sys
import time

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")


def on_message(_channel, method, _properties, body):
    print(f"received {method.routing_key}: {body.decode()}", flush=True)


connection = pika.Connection(pika.URLParameters(URL))
channel = connection.channel()
channel.exchange_declare("weather by place", exchange_type="topic")
own = channel.queue_declare("", exclusive=True).method.queue
for pattern in sys.argv[1:]:
    channel.queue_bind(own, "weather by place", routing_key=pattern)
print("listening", flush=True)
channel.basic_consume(own, on_message, auto_ack=True)
while channel.is_open:  # pika delivers in a thread of its own
    time.sleep(1)
sys.exit("the channel was closed")
