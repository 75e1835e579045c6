"""What the mark of a dead letter on a link's message may and may not do."""

from node.protocols.amqp091.wire import methods
from node.protocols.amqp091.wire.link_methods import LinkDeadLetters, LinkPublishes
from tests.links.managed import Site


def test_client_cannot_say_that_it_publishes_dead_letters():
    client = Site().here.queue("failed")
    client.call(methods.ConfirmSelect(), methods.ConfirmSelectOk)
    client.send(1, LinkPublishes(sequence=7, first=1, low=1))
    close = client.call(LinkDeadLetters(), methods.ChannelClose)
    assert (close.reply_code, "only a link of this cluster" in close.reply_text) == (403, True)


def test_shovel_that_sends_dead_letters_back_closes_no_cycle():
    site = Site()
    for name, following in (("waiting", "failed"), ("orders", "waiting")):
        site.here.queue(name, message_ttl=100, dead_letter_exchange="", dead_letter_routing_key=following)
    site.here.queue("failed").publish("orders", b"order")
    site.shovel(src_queue="failed", dest_queue="orders", src_delete_after=3, seconds=10)
    (got,) = site.here.take("failed")
    assert [death["count"] for death in got.properties.headers["x-death"]] == [1, 1]
