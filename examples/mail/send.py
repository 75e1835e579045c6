"""Ask for a mail: send.py TEMPLATE.LANGUAGE NAME"""

import os
import sys
import warnings

import pika

warnings.filterwarnings("ignore", "BlockingConnection")  # pika 1.5 has a successor, which 1.4 lacks
URL = os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672")
template, name = sys.argv[1:]

with pika.BlockingConnection(pika.URLParameters(URL)) as connection:
    channel = connection.channel()
    channel.exchange_declare("mail", exchange_type="topic", durable=True)
    channel.confirm_delivery()
    try:
        channel.basic_publish(  # returns when the mail is safe, and raises NackError if it is refused
            exchange="mail",
            routing_key=template,
            body=name.encode(),
            properties=pika.BasicProperties(content_type="text/plain", delivery_mode=2),
            mandatory=True,
        )
    except pika.exceptions.UnroutableError:
        print(f"nobody writes {template}")
    else:
        print(f"{template} for {name} is on its way")
