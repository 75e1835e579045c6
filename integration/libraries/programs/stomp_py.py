"""stomp.py. integration/libraries/runner.py describes the input and the output."""

import contextlib
import itertools
import os
import queue
import sys
import time
from functools import partial

import stomp

NAME = os.environ["NAME"]
NODES = [("127.0.0.1", int(port)) for port in os.environ["PORTS"].split(",")]
WORK = f"/amq/queue/{NAME}.work"
NEWS = f"/topic/{NAME}.news"
WAIT_S = 30


class Client(stomp.ConnectionListener):
    def __init__(self, node, kind=stomp.Connection12, ca_file=None, **options):
        self.messages, self.answers = queue.SimpleQueue(), queue.SimpleQueue()
        self.on_message = self.messages.put
        self.on_receipt = self.on_error = self.answers.put
        vhost = {} if kind is stomp.Connection10 else {"vhost": "/"}
        self.stomp = kind([node], auto_decode=False, **vhost, **options)
        if ca_file:
            self.stomp.set_ssl([node], ca_certs=ca_file)
        self.stomp.set_listener("", self)
        self.stomp.connect("guest", "guest", wait=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with contextlib.suppress(stomp.exception.NotConnectedException, OSError):
            self.stomp.disconnect(receipt="end")
        self.stomp.transport.io_thread.join(WAIT_S)

    def ask(self, method, *arguments, **headers):
        """Returns RECEIPT or ERROR."""
        getattr(self.stomp, method)(*arguments, receipt="asked", **headers)
        return self.answers.get(timeout=WAIT_S).cmd

    def take(self):
        return self.messages.get(timeout=WAIT_S)


def echo(out, into, body="hello", destination=WORK, **headers):
    out.ask("send", destination, body, persistent="true", **headers)
    into.ask("subscribe", destination, "echo")
    return into.take()


def version(kind, out, _):
    with Client(NODES[-1], kind) as into:
        into.ask("subscribe", WORK, "work", "client")
        out.ask("send", WORK, "Grüße")
        frame = into.take()
        names = {"1.0": ["message-id"], "1.1": ["message-id", "subscription"], "1.2": ["ack"]}[
            into.stomp.version
        ]
        return frame.body.decode(), into.ask("ack", *(frame.headers[name] for name in names))


def headers(out, into):
    sent = {"odd": "a:b\\c\nd é", "correlation-id": "7", "priority": "5", "content-type": "text/plain"}
    got = echo(out, into, destination=f"/queue/{NAME}.declared", headers=sent).headers
    return sent.items() <= got.items(), sorted(got.keys() - sent.keys())


def large(out, into):
    body = bytes(range(1, 256)) * 4096 + b"\0end"
    return echo(out, into, body).body == body


def nack(out, into):
    out.ask("send", WORK, "dead letter")
    into.ask("subscribe", WORK, "work", "client-individual")
    into.ask("subscribe", f"/amq/queue/{NAME}.dead", "dead")
    seen = []
    for requeue in ("true", "false"):
        frame = into.take()
        seen.append(frame.headers["redelivered"])
        into.ask("nack", frame.headers["ack"], requeue=requeue)
    return seen, into.take().headers["subscription"]


def cumulative_ack(out, into):
    for body in "abc":
        out.ask("send", WORK, body)
    with Client(NODES[0]) as first:
        first.ask("subscribe", WORK, "work", "client")
        first.ask("ack", [first.take() for _ in "abc"][1].headers["ack"])
    into.ask("subscribe", WORK, "work")
    return into.take().body


def transactions(out, into):
    into.ask("subscribe", WORK, "work")
    for name in ("aborted", "committed"):
        out.stomp.send(WORK, name, transaction=out.stomp.begin(name))
    out.ask("send", WORK, "outside")
    out.ask("abort", "aborted")
    out.ask("commit", "committed")
    return into.take().body, into.take().body


def request(client, server):
    asked = echo(client, server, "ping", headers={"reply-to": "/temp-queue/answers"})
    server.ask("send", asked.headers["reply-to"], asked.body + b" pong")
    answer = client.take()
    return answer.body, answer.headers["subscription"]


def durable_subscription(out, into):
    durable = {"durable": "true", "auto-delete": "false"}
    with Client(NODES[0]) as first:
        first.ask("subscribe", NEWS, "kept", **durable)
    out.ask("send", NEWS, "while away", persistent="true")
    into.ask("subscribe", NEWS, "kept", **durable)
    return into.take().body, into.ask("unsubscribe", "kept", **durable)


def heartbeats(out, _):
    with Client(NODES[0], heartbeats=(2000, 2000), heart_beat_receive_scale=2.0) as into:
        time.sleep(7)
        return echo(out, into).body


def tls(out, _):
    with Client(("127.0.0.1", int(os.environ["TLS_PORT"])), ca_file=os.environ["CA_FILE"]) as into:
        return echo(out, into).body


def play():
    scenes = {f"1.{minor}": partial(version, getattr(stomp, f"Connection1{minor}")) for minor in range(3)}
    named = [headers, large, nack, cumulative_ack, transactions, request, durable_subscription, heartbeats]
    scenes |= {scene.__name__.replace("_", " "): scene for scene in named}
    scenes["missing queue"] = lambda out, _: out.ask("subscribe", f"/amq/queue/{NAME}.missing", "missing")
    scenes["full queue"] = lambda out, _: out.ask("send", f"/amq/queue/{NAME}.full", "", persistent="true")
    if "TLS_PORT" in os.environ:
        scenes["tls"] = tls
    for name, scene in scenes.items():
        try:
            with Client(NODES[0]) as out, Client(NODES[-1]) as into:
                result = scene(out, into)
        except Exception as error:
            result = repr(error)
        print(f"{name}: {result}")


class Load(stomp.ConnectionListener):
    def __init__(self, node):
        self.stomp = stomp.Connection12([node], vhost="/", reconnect_attempts_max=1)
        self.stomp.set_listener("", self)

    def run(self, numbers):
        self.stomp.connect("guest", "guest", wait=True)
        self.stomp.subscribe(f"/amq/queue/{NAME}.live", "live", "client-individual", {"prefetch-count": 200})
        while self.stomp.is_connected():
            for number in itertools.islice(numbers, 20):
                self.stomp.send(f"/exchange/amq.direct/{NAME}", number, receipt=number, persistent="true")
            time.sleep(0.15)

    def on_receipt(self, frame):
        sys.stdout.write(f"confirmed: {frame.headers['receipt-id']}\n")

    def on_message(self, frame):
        sys.stdout.write(f"received: {frame.body}\n")
        with contextlib.suppress(stomp.exception.StompException, OSError):
            self.stomp.ack(frame.headers["ack"])


def load():
    """Given a list, the library would always take the first node whose port is open, even one that refuses clients."""
    numbers = map(str, itertools.count())
    for node in itertools.cycle(NODES):
        with contextlib.suppress(stomp.exception.StompException, OSError):
            Load(node).run(numbers)
        time.sleep(0.1)


if sys.argv[1] == "load":
    load()
else:
    play()
