"""Situations in which users have reported bugs of other brokers."""

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Message, Properties, encode_message
from tests.protocols.amqp10.client import WRAP, data_message
from tests.protocols.amqp10.session.simulated import Q, Site, numbered, numbers


def site_with(count: int = 0, arguments: dict[str, object] | None = None) -> Site:
    site = Site()
    site.declare(arguments, count=count)
    return site


def test_closing_detach_is_answered_by_a_closing_one() -> None:
    """go-amqp waited for ever."""
    site = site_with(2)
    link = site.receiver(2)
    link.detach()
    site.until(lambda: link.detached)
    assert (link.detached, site.ready()) == (p.Detach(0, closed=True), 2)


def test_sender_may_list_all_outcomes() -> None:
    """Qpid JMS could not send, because it lists `modified`."""
    site = site_with()
    outcomes = tuple(f"amqp:{name}:list" for name in ("accepted", "rejected", "released", "modified"))
    link = site.sender("q", source=p.Source("ID:1:1", outcomes=outcomes), snd_settle_mode=p.SEND_UNSETTLED)
    assert site.outcomes(link, numbered(0)) == ["accepted"]


def test_initial_delivery_count_need_not_be_zero() -> None:
    site = site_with()
    source = p.Source("localhost", dynamic_node_properties={}, filter={})
    link = site.sender(source=source, initial_delivery_count=1)
    assert (link.flows[0].delivery_count, site.outcomes(link, numbered(0))) == (1, ["accepted"])


def test_sections_out_of_order_cost_only_their_message() -> None:
    site = site_with()
    wrong = data_message(b"hello") + encode_message(Message(properties=Properties(reply_to="r")))
    assert site.outcomes(site.sender(), wrong, numbered(0)) == ["amqp:decode-error", "accepted"]


def test_full_queue_rejects_and_the_link_lives_on() -> None:
    site = site_with(1, {"x-max-length": 1, "x-overflow": "reject-publish"})
    link = site.sender()
    assert site.outcomes(link, numbered(1)) == ["amqp:resource-limit-exceeded"]
    site.manage("DELETE", f"{Q}/messages")
    assert site.outcomes(link, numbered(2)) == ["accepted"]


def test_drain_of_an_empty_queue_is_answered_and_later_credit_works() -> None:
    site = site_with()
    link = site.receiver(5)
    site.drain(link, 5)
    site.fill(numbered(0))
    site.wait(2000)
    assert not link.deliveries
    link.flow(1)
    site.until(lambda: numbers(link) == [0])


def test_frame_size_is_the_nodes_own_and_is_enforced() -> None:
    site = site_with()
    link = site.sender(session=site.session(max_frame_size=1 << 20))
    assert link.session.client.opened.max_frame_size == 131_072
    link.start(data_message(bytes(131_072)))
    site.until(lambda: link.error)
    assert link.error.condition == "amqp:connection:framing-error"


def test_large_messages_flow_with_more_than_one_credit() -> None:
    site = site_with()
    sender = site.sender(session=site.session().client.begin(first_id=WRAP - 3))
    assert site.outcomes(sender, *(numbered(each, 140_000) for each in range(5))) == ["accepted"] * 5
    link = site.receiver(session=site.session(window=100, max_frame_size=512))
    site.peer_of(link).react = lambda: link.flow(2)
    link.flow(2)
    site.until(lambda: len(link.deliveries) == 5)
    assert numbers(link) == list(range(5))


def test_thousands_of_messages_may_be_accepted_at_the_end() -> None:
    """The client must keep its session window open."""
    site = site_with(2500)
    link = site.receiver(session=site.session(window=2048))
    site.peer_of(link).react = lambda: link.flow(1000)
    link.flow(1000)
    site.until(lambda: len(link.deliveries) == 2500)
    site.peer_of(link).react = lambda: None
    link.session.settle(0, 2499)
    link.detach()
    site.until(lambda: link.detached)
    assert site.ready() == 0


def test_queue_is_deleted_under_a_consumer() -> None:
    site = site_with(10)
    link = site.receiver(5)
    site.manage("DELETE", Q)
    site.until(lambda: link.error)
    link.session.settle(0, 4)
    assert link.error.condition == "amqp:resource-deleted"
    assert site.outcomes(site.sender("other", link.session), numbered(0)) == ["accepted"]


def test_queue_of_a_subscription_ends_with_its_link() -> None:
    """Forgotten ones filled a disk."""
    site = Site()
    link, sender = (
        site.receiver(1, p.Source("/topic/a", expiry_policy="link-detach")),
        site.sender("/topic/a"),
    )
    assert site.outcomes(sender, numbered(0)) == ["accepted"]
    link.detach()
    site.wait(200)
    assert site.outcomes(sender, numbered(1)) == ["released"]


def test_wrong_transfer_ends_only_its_link_after_earlier_outcomes() -> None:
    site = site_with()
    link = site.sender()
    link.send(numbered(0))
    link.transfer(data_message(b"without a delivery id"))
    site.until(lambda: link.error)
    assert (link.outcomes, link.session.ended) == ({0: p.ACCEPTED}, None)
