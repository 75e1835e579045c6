"""A client of a `Loopback` whose calls return when the broker has answered them."""

from typing import Any

from node.broker.metadata import changes
from node.protocols.amqp10.session.session import Amqp10Session
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Message, Properties, value_body
from tests.protocols.amqp10.client import Client, Link
from tests.session.loopback import Loopback


class Application:
    def __init__(self, broker: Loopback | None = None, user: str = "guest") -> None:
        self.broker = broker or Loopback()
        self.client = Client()
        self.socket: Any = self.broker.connect(sessions=Amqp10Session)
        self.socket.feed = lambda chunks: self.client.receive_data(b"".join(chunks))
        self.client.connect(user, user)
        self.session = self.client.begin()
        self.requests = self.sender("/management", name="pair")
        self.replies = self.receiver("/management", name="pair")

    def restricted(self, configure: str = "", write: str = "", read: str = "") -> Application:
        """Another connection, of a user with these permissions."""
        self.broker.submit_elsewhere(0, changes.add_user(0, "u", b"", b""))
        self.broker.submit_elsewhere(0, changes.set_permissions(0, "u", "/", configure, write, read))
        self.broker.run()
        return Application(self.broker, "u")

    def flush(self) -> None:
        while (data := self.client.data_to_send()) and not self.socket.is_closed:
            self.socket.write(data)
        assert not self.broker.faults

    def sender(self, target: str | p.Target | None, **fields: Any) -> Link:
        link = self.session.sender(target, **fields)
        self.flush()
        return link

    def receiver(self, source: str | p.Source, **fields: Any) -> Link:
        link = self.session.receiver(source, 5000, **fields)
        self.flush()
        return link

    def send(self, link: Link, value: Any, **properties: Any) -> Any:
        """Returns the outcome, if there is one."""
        delivery_id = link.send(Message(properties=Properties(**properties), body=value_body(value)))
        self.flush()
        return link.outcomes.get(delivery_id)

    def request(self, verb: str, path: str, body: Any = None) -> tuple[int, Any]:
        self.send(self.requests, body, message_id=verb, subject=verb, to=path, reply_to="$me")
        reply = self.replies.deliveries.pop().message
        assert reply.properties.correlation_id == verb
        return int(reply.properties.subject), reply.value

    def queue_names(self) -> list[str]:
        return [record.name for record in self.broker.metadata.topology.queues("/")]


def values(link: Link) -> list[Any]:
    return [delivery.message.value for delivery in link.deliveries]


def refusal(link: Link) -> str | None:
    return link.error.condition.removeprefix("amqp:") if link.error else None


def terminus(link: Link) -> Any:
    """The broker's end of a link, as it has answered."""
    assert link.attached is not None
    return link.attached.source if link.attach.role is p.RECEIVER else link.attached.target
