"""6. Reply to each number with the count of its Collatz steps: rpc_server.py"""

import os
import sys
import time

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")


def steps(number: int) -> int:
    count = 0
    while number != 1:
        number = 3 * number + 1 if number % 2 else number // 2
        count += 1
    return count


def on_request(channel, method, request, body):
    same = pika.BasicProperties(correlation_id=request.correlation_id)  # lets the client match the reply
    channel.basic_publish("", request.reply_to, str(steps(int(body))).encode(), same)
    channel.basic_ack(method.delivery_tag)


connection = pika.Connection(pika.URLParameters(URL))
channel = connection.channel()
channel.queue_declare("steps", durable=True)
channel.basic_qos(prefetch_count=1)  # several of these share the requests
print("answering", flush=True)
channel.basic_consume("steps", on_request)
while channel.is_open:  # pika delivers in a thread of its own
    time.sleep(1)
sys.exit("the channel was closed")
