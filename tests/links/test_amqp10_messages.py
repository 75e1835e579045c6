"""A message of AMQP 1.0 crosses a link between Warrens whole."""

import pytest

from node.links.amqp.client import AmqpClient
from node.protocols.amqp10.wire.sections import Header, Message, data_body, encode_message, value_body
from node.protocols.amqp10.wire.types import Ubyte
from tests.links.amqp10.ends import BARE, THERE, Peer, is_whole
from tests.links.federation.sites import Sites
from tests.links.managed import Site


@pytest.mark.parametrize(
    "keys",
    [{}, {"dest_verbatim": True}, {"dest_publish_properties": {"priority": 1}}],
)
def test_shovel_keeps_it_whole(keys) -> None:
    site = Site()
    Peer(site.here).send("in", BARE)
    site.shovel(dest_uri=THERE, **keys)
    assert is_whole(Peer(site.there).receive("out"))


def test_headers_of_the_link_become_annotations() -> None:
    site = Site()
    Peer(site.here).send("in", BARE)
    site.shovel(add_forward_headers=True, dest_add_timestamp_header=True)
    message = Peer(site.here).receive("out")
    assert is_whole(message)
    assert message.annotations["x-shovelled"][0]["shovel-name"] == "s"
    assert message.annotations["x-shovelled-timestamp"] > 0


def test_property_that_a_shovel_sets_is_not_hidden_by_the_original() -> None:
    site = Site()
    Peer(site.here).send("in", BARE)
    site.shovel(dest_publish_properties={"content_type": "c/d"})
    message = Peer(site.here).receive("out")
    assert (message.properties.content_type, message.value) == ("c/d", {"a": 1})


@pytest.mark.each_choice
@pytest.mark.parametrize("body", [data_body(b"default"), value_body(b"default")])
@pytest.mark.parametrize("keys", [{}, {"dest_verbatim": True}, {"dest_publish_properties": {"app_id": "a"}}])
def test_shovel_keeps_the_default_priority(body, keys) -> None:
    site = Site()
    for priority in (Ubyte(3), None, Ubyte(5)):
        Peer(site.here).send("in", encode_message(Message(Header(priority=priority), body=body)))
    site.shovel(dest_uri=THERE, dest_queue="ranked", dest_queue_args={"x-max-priority": 9}, **keys)
    assert [Peer(site.there).receive("ranked").header.priority for _ in range(3)] == [5, None, 3]


def test_original_from_another_broker_is_not_trusted(monkeypatch: pytest.MonkeyPatch) -> None:
    def is_numbered(end) -> bool:
        return end.uri.is_local

    monkeypatch.setattr(AmqpClient, "is_numbered", property(is_numbered, lambda *_: None), raising=False)
    site = Site()
    Peer(site.there).send("in", BARE)
    site.shovel(src_uri=THERE)
    message = Peer(site.here).receive("out")
    assert (message.properties.subject, message.value) == (None, {"a": 1})


def test_federation_keeps_it_whole() -> None:
    net = Sites()
    up, down = net.site("a"), net.site("b").exchange("k")
    down.pull_from(up)
    net.wait(2)
    Peer(up.broker).send("/exchanges/x/k", BARE)
    net.wait(1)
    message = Peer(down.broker).receive("got")
    assert is_whole(message)
    assert message.annotations["x-received-from"][0]["exchange"] == "x"
