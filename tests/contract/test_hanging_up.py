"""What a client has sent counts, although it is gone before the node gets to it."""

import pytest

from node.broker.metadata.records import Scope
from tests.contract.broker import Broker
from tests.contract.driver import Dialect, Login, Message

pytestmark = pytest.mark.rotates("dialect", 2)

PADDING = bytes(2_000)


def say_all_and_hang_up(broker: Broker, login: Login, body: bytes) -> None:
    """A client that waits for no answer. Its bytes are recorded from one of the same user that does."""
    patient, said = broker.open(), list[bytes]()
    send = patient.link.send
    patient.link.send = lambda data: (said.append(data), send(data))
    patient.connect(login)
    patient.link.send = send
    patient.driver.publish(Message("t", body), is_confirmed=False)
    said.append(patient.driver.data_to_send())
    patient.hang_up()
    hasty = broker.open()
    hasty.link.stop_listening()
    hasty.link.send(b"".join(said))
    hasty.hang_up()


def test_publish_right_behind_the_login_arrives(start, dialect: Dialect) -> None:
    if dialect.needs_credit:
        pytest.skip("the protocol forbids that")
    broker = start(3)
    witness = broker.subscriber(node=2)
    say_all_and_hang_up(broker, broker.login(), b"reading")
    broker.wait_until(lambda: witness.bodies == [b"reading"])
    assert broker.cores[1].frontend.connection_count == 0


def test_messages_that_wait_for_the_publish_rate_arrive_at_that_rate(broker: Broker) -> None:
    witness = broker.subscriber()
    broker.limit(Scope.USER, "max-publish-rate", 10)
    client = broker.client()
    client.publish(body=PADDING, count=30, is_confirmed=False)
    client.link.reset()
    broker.wait()
    assert len(witness.bodies) < 30
    broker.wait_until(lambda: len(witness.bodies) == 30)
    broker.wait()
    assert broker.cores[1].frontend.connection_count == 1
