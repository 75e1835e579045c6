"""Both versions of addresses."""

import pytest

from node.protocols.amqp10.session.addresses import parse_source, parse_target, queue_address
from node.protocols.amqp10.wire.errors import Amqp10Error

BY_SUBJECT = None


@pytest.mark.parametrize(
    ("address", "exchange", "key"),
    [
        ("/queues/a%2Fb%20%C3%A4+", "", "a/b ä+"),
        ("/exchanges/x%2f/k.%23", "x/", "k.#"),
        ("/exchanges/x", "x", ""),
        ("a%20b", "", "a%20b"),
        ("/queue/a%2Fb", "", "a/b"),
        ("/amq/queue/q", "", "q"),
        ("/topic/a.b", "amq.topic", "a.b"),
        ("/exchange/x/k", "x", "k"),
        ("/exchange/x", "x", BY_SUBJECT),
        ("/exchange/x/", "x", BY_SUBJECT),
        ("/queue", "", BY_SUBJECT),
    ],
)
def test_target_names_an_exchange_and_a_key(address: str, exchange: str, key: str | None) -> None:
    path = parse_target(address)
    assert (path.exchange, path.key if path.has_key else BY_SUBJECT) == (exchange, key)


@pytest.mark.parametrize(
    "address",
    [
        "", "/", "/queues/", "/queues/%", "/queues/%zz", "/queues/%FF", "/exchanges/", "/exchanges//k", "a\nb",
        "/exchanges/amq.default/q", "/exchanges/x/a/b", "/other/q", "/queues/" + "ä" * 128, "q" * 256,
    ],
)  # fmt: skip
def test_bad_address_is_an_invalid_field(address: str) -> None:
    with pytest.raises(Amqp10Error, match="invalid-field"):
        parse_target(address)


@pytest.mark.parametrize("name", ["a/b?c%41;+ #", "€" * 85])
def test_address_of_a_queue_leads_back_to_it(name: str) -> None:
    assert parse_source(queue_address(name)).key == name
