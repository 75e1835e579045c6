"""A receipt keeps its meaning while a queue moves to another shard."""

from tests.protocols.stomp.client import Client
from tests.sim.cutovers import EACH_HALT, counts_of, cutover


@EACH_HALT
def test_receipt_of_an_ack_waits_until_a_shard_has_the_ack(start, halt: str) -> None:
    broker = start(shards=2)
    uid, client = broker.add_store().uid, Client(broker).log_in()
    (message,) = client.say(
        "SUBSCRIBE id:1 destination:/amq/queue/store ack:client", "SEND destination:/topic/t | x"
    )
    with cutover(broker, uid, halt):
        assert client.say(f"ACK id:{message.headers['ack']} receipt:r") == []
    assert ([each.command for each in client.take()], counts_of(broker, uid)) == (["RECEIPT"], (0, 0, 1))
