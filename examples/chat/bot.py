"""Counts the words of each message in the chat, also of those that came while it was away: bot.py"""

import os
import sys
import threading
from urllib.parse import urlsplit

import stomp

URL = urlsplit(os.environ.get("STOMP_URL", "stomp://guest:guest@127.0.0.1:61613"))
DURABLE = {"durable": "true", "auto-delete": "false", "x-queue-name": "chat.bot", "prefetch-count": 10}


class Bot(stomp.ConnectionListener):
    def on_receipt(self, _frame):
        print("listening", flush=True)

    def on_message(self, frame):
        connection.send("/topic/chat.bots", f"words: {len(frame.body.split())}")
        connection.ack(frame.headers["ack"])

    def on_error(self, frame):
        print(frame.headers["message"], frame.body, file=sys.stderr)

    def on_disconnected(self):
        ended.set()


ended = threading.Event()
connection = stomp.Connection12([(URL.hostname, URL.port)], vhost="/", heartbeats=(10_000, 10_000))
connection.set_listener("bot", Bot())
connection.connect(URL.username, URL.password, wait=True)
connection.subscribe("/topic/chat.people", "bot", "client-individual", DURABLE, receipt="subscribed")
ended.wait()
sys.exit("the connection has ended")
