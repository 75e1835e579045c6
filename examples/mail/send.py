"""Ask for a mail: send.py TEMPLATE.LANGUAGE NAME"""

import os
import sys
from queue import Queue

import pika

URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")
template, name = sys.argv[1:]

with pika.Connection(pika.URLParameters(URL)) as connection:
    channel = connection.channel()
    channel.exchange_declare("mail", exchange_type="topic", durable=True)
    answers, returns = Queue(), []
    channel.confirm_delivery(answers.put)
    channel.add_on_return_callback(lambda *message: returns.append(message))
    channel.basic_publish(
        exchange="mail",
        routing_key=template,
        body=name.encode(),
        properties=pika.BasicProperties(content_type="text/plain", delivery_mode=2),
        mandatory=True,
    )
    if not isinstance(answers.get(timeout=30).method, pika.spec.Basic.Ack):
        sys.exit("the mail was refused")
    if returns:  # a return comes before its confirm
        print(f"nobody writes {template}")
    else:
        print(f"{template} for {name} is on its way")
