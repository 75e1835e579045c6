"""Returns a delivery with various outcomes, and reads its delivery counts."""

from node.protocols.amqp10.wire import performatives as p
from tests.protocols.amqp10.client import Link
from tests.protocols.amqp10.session.simulated import Site

FAILED = p.Modified(delivery_failed=True)
GATEWAY = 4
"""With so many nodes, the clients' node has no replica."""


def counts(link: Link) -> list[int]:
    return [each.message.header.delivery_count or 0 for each in link.deliveries]


def answer(site: Site, link: Link, *outcomes: p.Outcome) -> None:
    """Return the only message with each outcome in turn."""
    for outcome in outcomes:
        last = link.deliveries[-1]
        link.session.settle(last.id, outcome=outcome)
        site.until(lambda last=last: link.deliveries[-1] is not last)
