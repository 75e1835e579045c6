"""6. Send requests, wait for replies: rpc_client.py [--direct] NUMBER...; --direct uses direct reply-to"""

import os
import sys
import threading
import uuid

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")
is_direct = sys.argv[1] == "--direct"
numbers = sys.argv[2:] if is_direct else sys.argv[1:]

results = {}
all_answered = threading.Event()


def on_reply(_channel, _method, properties, body):
    results[properties.correlation_id] = body.decode()
    if len(results) == len(numbers):
        all_answered.set()


with pika.Connection(pika.URLParameters(URL)) as connection:
    channel = connection.channel()
    if is_direct:
        reply_queue = "amq.rabbitmq.reply-to"  # the broker delivers replies straight to this channel
    else:
        reply_queue = channel.queue_declare("", exclusive=True).method.queue
    channel.basic_consume(reply_queue, on_reply, auto_ack=True)  # before the first request
    requests = {str(uuid.uuid4()): number for number in numbers}
    for name, number in requests.items():
        properties = pika.BasicProperties(reply_to=reply_queue, correlation_id=name)
        channel.basic_publish("", "steps", number.encode(), properties)
    if not all_answered.wait(30):
        sys.exit("no reply: is rpc_server.py running?")
for name, number in requests.items():
    print(f"{number} takes {results[name]} steps")
