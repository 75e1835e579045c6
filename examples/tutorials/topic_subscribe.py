"""5. Subscribe by pattern (* one word, # any number): topic_subscribe.py PATTERN..., like garden.# or *.north.*"""

import os
import sys
import warnings

import pika

warnings.filterwarnings("ignore", "BlockingConnection")  # pika 1.5 has a successor, which 1.4 lacks
URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")


def on_message(_channel, method, _properties, body):
    print(f"received {method.routing_key}: {body.decode()}", flush=True)


connection = pika.BlockingConnection(pika.URLParameters(URL))
channel = connection.channel()
channel.exchange_declare("weather by place", exchange_type="topic")
own = channel.queue_declare("", exclusive=True).method.queue
for pattern in sys.argv[1:]:
    channel.queue_bind(own, "weather by place", routing_key=pattern)
print("listening", flush=True)
channel.basic_consume(own, on_message, auto_ack=True)
channel.start_consuming()
