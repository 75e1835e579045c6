"""2. Process tasks one at a time; each dot in a task takes a tenth of a second: work_worker.py"""

import os
import sys
import time

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")


def on_task(channel, method, _properties, body):
    task = body.decode()
    print(f"{'again' if method.redelivered else 'begins'} {task}", flush=True)
    time.sleep(task.count(".") / 10)
    print(f"done {task}", flush=True)
    channel.basic_ack(method.delivery_tag)  # only now: if this worker dies before, another gets the task


connection = pika.Connection(pika.URLParameters(URL))
channel = connection.channel()
channel.queue_declare("work", durable=True)
channel.basic_qos(prefetch_count=1)  # the next task comes after the ack of this one
print("ready", flush=True)
channel.basic_consume("work", on_task)
while channel.is_open:  # pika delivers in a thread of its own
    time.sleep(1)
sys.exit("the channel was closed")
