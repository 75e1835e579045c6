"""Qpid Proton. integration/libraries/runner.py describes the input and the output."""

import contextlib
import itertools
import os
import sys
import uuid

from proton import ConnectionException, Delivery, Message, SSLDomain, Timeout, symbol, ulong
from proton.handlers import MessagingHandler, TransactionHandler
from proton.reactor import AtMostOnce, Container
from proton.utils import BlockingConnection, LinkDetached, SyncRequestResponse

NAME = os.environ["NAME"]
URLS = [f"amqp://127.0.0.1:{port}" for port in os.environ["PORTS"].split(",")]
LOGIN = {"user": "guest", "password": "guest", "allowed_mechs": "PLAIN", "allow_insecure_mechs": True}
WORK = f"/queues/{NAME}.work"


def connect(url, **options):
    return contextlib.closing(BlockingConnection(url, timeout=30, **LOGIN | options))


def take(receiver):
    message = receiver.receive()
    receiver.accept()
    return message


def echo(out, into, message, address=WORK):
    out.create_sender(address, name="out").send(message)
    return take(into.create_receiver(address))


def bodies(out, into):
    sender, receiver = out.create_sender(WORK), into.create_receiver(WORK)
    values = ["Grüße", 7, [1, [2.5, None]], {"a": {symbol("b"): True}}]
    for value in values:
        sender.send(Message(value))
    return [take(receiver).body for _ in values]


def no_body(out, into):
    return echo(out, into, Message(subject="only a subject")).subject


def properties(out, into):
    fields = {
        "id": uuid.uuid4(), "correlation_id": ulong(7), "user_id": b"guest", "subject": "order", "priority": 7,
        "durable": True, "ttl": 600, "group_id": "group", "group_sequence": 3, "creation_time": 1700000000.125,
        "reply_to": "anywhere", "content_type": "text/plain", "properties": {"id": uuid.uuid4(), "none": None},
    }  # fmt: skip
    got = echo(out, into, Message("", annotations={symbol("x-opt-mine"): ulong(1)}, **fields))
    changed = [name for name, value in fields.items() if getattr(got, name) != value]
    return f"changed {changed}, annotation {got.annotations['x-opt-mine']!r}"


def large(out, into):
    body = bytes(range(256)) * (3 << 12)
    message = echo(out, into, Message(body, inferred=True))  # it owns the memory of its body
    return message.body == body


def small_frames(out, _):
    with connect(URLS[0], max_frame_size=512) as into:
        return len(echo(out, into, Message("x" * 100_000)).body)


def outcomes(out, into):
    out.create_sender(WORK).send(Message("dead letter"))
    receiver = into.create_receiver(WORK)
    seen = []
    for outcome in (Delivery.RELEASED, Delivery.MODIFIED, Delivery.REJECTED):
        message = receiver.receive()
        seen.append((message.first_acquirer, message.delivery_count))
        receiver.settle(outcome)
    return seen, take(into.create_receiver(f"/queues/{NAME}.dead")).body


def refusals(out, _):
    sender = out.create_sender(None)
    addresses = f"/queues/{NAME}.full", f"/exchanges/amq.direct/{NAME}.nobody"
    return [sender.send(Message("", address=each), error_states=[]).remote_state.name for each in addresses]


def missing_queue(out, into):
    try:
        return into.create_receiver(f"/queues/{NAME}.missing")
    except LinkDetached as error:
        return error.condition, echo(out, into, Message("hello")).body


def bare_queue(out, into):
    """Both links get the same name, as always if Proton chooses it."""
    out.create_sender(f"{NAME}.bare").send(Message("hello"))
    return take(out.create_receiver(f"{NAME}.bare")).body


def presettled(out, _):
    receiver = out.create_receiver(WORK, options=AtMostOnce())
    out.create_sender(WORK, options=AtMostOnce()).send(Message("hello"))
    return receiver.receive().body


def request(client, _):
    replies = client.create_sender(None).link

    class Server(MessagingHandler):
        def on_message(self, event):
            asked = event.message
            replies.send(
                Message(f"{asked.body} pong", address=asked.reply_to, correlation_id=asked.correlation_id)
            )

    with contextlib.closing(client.create_receiver(WORK, handler=Server())):
        return SyncRequestResponse(client, WORK).call(Message("ping")).body


class Transacting(TransactionHandler):
    """Runs transactions on a blocking connection."""

    def __init__(self, connection):
        self.connection, self.answers = connection, []

    def answer(self):
        self.connection.wait(lambda: self.answers)
        return self.answers.pop()

    def declare(self):
        transaction = self.connection.container.declare_transaction(self.connection.conn, handler=self)
        self.answer()
        return transaction

    def discharge(self, transaction, failed):
        transaction.discharge(failed)
        return self.answer()

    def on_transaction_declared(self, _):
        self.answers.append("declared")

    def on_transaction_committed(self, _):
        self.answers.append("committed")

    def on_transaction_aborted(self, _):
        self.answers.append("aborted")

    def on_transaction_commit_failed(self, event):
        self.answers.append(event.delivery.remote.condition.name)


def transactions(out, into):
    client, sender, seen = Transacting(out), out.create_sender(None).link, []
    nobody = f"/exchanges/amq.direct/{NAME}.nobody"
    for body, addresses, failed in (("a", [WORK], True), ("b", [WORK, nobody], False), ("c", [WORK], False)):
        transaction = client.declare()
        for address in addresses:
            transaction.send(sender, Message(body, address=address))
        seen.append(client.discharge(transaction, failed))
    receiver = out.create_receiver(WORK)
    for failed in (True, False):
        transaction = client.declare()
        seen.append(receiver.receive().body)
        transaction.accept(receiver.fetcher.unsettled.popleft())
        seen.append(client.discharge(transaction, failed))
    receiver.close()
    return [*seen, echo(into, into, Message("last")).body]


def wrong_password(*_):
    try:
        return connect(URLS[0], password="wrong")
    except ConnectionException as error:
        return "amqp:unauthorized-access" in str(error)


def heartbeats(out, _):
    with connect(URLS[0], heartbeat=4) as into:
        with contextlib.suppress(Timeout):
            into.wait(lambda: False, timeout=6)
        return echo(out, into, Message("hello")).body


def tls(_, into):
    domain = SSLDomain(SSLDomain.MODE_CLIENT)
    domain.set_trusted_ca_db(os.environ["CA_FILE"])
    domain.set_peer_authentication(SSLDomain.VERIFY_PEER_NAME)
    with connect(f"amqps://127.0.0.1:{os.environ['TLS_PORT']}", ssl_domain=domain, sni="localhost") as out:
        return echo(out, into, Message("hello")).body


class Load(MessagingHandler):
    def on_start(self, event):
        self.numbers = map(str, itertools.count())
        connection = event.container.connect(urls=URLS, **LOGIN)
        self.sender = event.container.create_sender(connection, f"/exchanges/amq.direct/{NAME}")
        event.container.create_receiver(connection, f"/queues/{NAME}.live")
        self.on_timer_task(event)

    def on_timer_task(self, event):
        for number in itertools.islice(self.numbers, max(0, min(20, self.sender.credit))):
            self.sender.send(Message(number.encode(), inferred=True, durable=True, id=number)).number = number
        event.container.schedule(0.15, self)

    def on_accepted(self, event):
        print("confirmed:", event.delivery.number)

    def on_message(self, event):
        print("received:", int(bytes(event.message.body)))


def play():
    scenes = [bodies, no_body, properties, large, small_frames, outcomes, refusals, missing_queue, bare_queue]
    scenes += [
        presettled,
        request,
        transactions,
        wrong_password,
        heartbeats,
        *([tls] if "TLS_PORT" in os.environ else []),
    ]
    for scene in scenes:
        try:
            with connect(URLS[0]) as out, connect(URLS[-1]) as into:
                result = scene(out, into)
        except Exception as error:
            result = repr(error)
        print(f"{scene.__name__.replace('_', ' ')}: {result}")


if sys.argv[1] == "load":
    Container(Load(prefetch=200)).run()
else:
    play()
