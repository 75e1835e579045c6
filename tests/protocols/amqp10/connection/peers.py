"""A client and a connection core, with the least of a broker between them."""

from typing import Any

from node.connection.lifecycle import ConnectionClosing, Login
from node.message.channel_events import ChannelClosing
from node.message.properties import BasicProperties
from node.message.records import pack_record
from node.protocols.amqp10.connection.connection import Connection
from node.protocols.amqp10.connection.events import Attached, Opened
from node.protocols.amqp10.connection.handshake import Amqp10Options
from node.protocols.amqp10.connection.incoming import IncomingLink
from node.protocols.amqp10.connection.outgoing import OutgoingLink
from tests.protocols.amqp10.client import Client, Link

CREDIT = 100


class Peers:
    """It accepts everything at once, except the kinds of event in `unanswered`."""

    def __init__(self, certified_user: str | None = None, **options: Any) -> None:
        self.now_ms = 1000
        self.client = Client()
        self.core = Connection(Amqp10Options(**options), self.now_ms, certified_user)
        self.events: list[Any] = []
        self.unanswered: set[type] = set()

    def connected(self, **fields: Any) -> Peers:
        self.client.connect(**fields)
        self.talk()
        return self

    def talk(self) -> list[Any]:
        """Carry bytes until both are silent. Returns the bodies of the server's frames."""
        bodies = []
        while True:
            self.feed(self.client.data_to_send())
            bodies += [frame.body for frame in self.client.receive_data(b"".join(self.core.data_to_send()))]
            if not self.client.output:
                return bodies

    def transcript(self) -> str:
        """As `talk`, by the names of the frames and their errors."""
        return " ".join(_name_of(body) for body in self.talk())

    def feed(self, data: bytes) -> None:
        for event in self.core.receive_data(data, self.now_ms):
            self.events.append(event)
            if type(event) not in self.unanswered:
                self.answer(event)

    def answer(self, event: object) -> None:
        match event:
            case Login():
                self.core.login_accepted()
                self.feed(b"")
            case Opened():
                self.core.open_accepted()
                self.feed(b"")
            case Attached(link):
                link.accept(link.attach.source, link.attach.target)
                if isinstance(link, IncomingLink):
                    link.grant(CREDIT)
            case ChannelClosing(channel):
                channel.finish()
            case ConnectionClosing():
                self.core.finish()

    def wait(self, duration_ms: int) -> None:
        end_ms = self.now_ms + duration_ms
        while self.core.due_ms <= end_ms:
            self.now_ms = max(self.now_ms, self.core.due_ms)
            self.events += self.core.tick(self.now_ms)
            assert self.core.due_ms > self.now_ms
        self.now_ms = end_ms

    def take[E](self, kind: type[E]) -> list[E]:
        taken = [event for event in self.events if type(event) is kind]
        self.events = [event for event in self.events if type(event) is not kind]
        return taken

    def end_of(self, link: Link) -> Any:
        """The server's end."""
        return self.core.sessions[link.session.channel].links[link.attach.handle]


def deliver(link: OutgoingLink, *bodies: bytes, first_id: int = 1, holder: int = 0) -> None:
    """By default, the holder is the handle plus one."""
    records = b"".join(pack_record("", "q", BasicProperties(), body) for body in bodies)
    link.send_records(
        records,
        0,
        len(bodies),
        holder=holder or link.handle + 1,
        first_id=first_id,
        redelivered=False,
        attempts=0,
    )


def _name_of(body: Any) -> str:
    if body is None:
        return "empty"
    error = getattr(body, "error", None)
    return f"{body.NAME}({error.condition.rpartition(':')[2]})" if error else str(body.NAME)
