"""A link between the queues of two brokers, without a manager."""

from functools import partial

from node.links.amqp.destination import AmqpDestination, DestinationOptions
from node.links.amqp.source import AmqpSource, SourceOptions
from node.links.link import Link, LinkOptions
from node.links.uri import parse_uri
from tests.links.pair import Network

BODIES = [b"%d" % number for number in range(60)]


class Scene(Network):
    """From the queue `in` of a to the queue `out` of b."""

    def __init__(self, bodies=BODIES, seed=1, **out_arguments):
        super().__init__(seed)
        self.a, self.b = self.broker("a"), self.broker("b")
        self.publisher = self.a.queue("in", *bodies)
        self.admin = self.b.queue("out", **out_arguments)

    def link(self, options=None, *, uris=("amqp://b",), prefetch=20, **destination):
        context = self.a.context(message_bytes_max=2_000)
        source = SourceOptions([parse_uri("amqp://a")], "in", prefetch=prefetch)
        target = DestinationOptions(
            list(map(parse_uri, uris)), **{"exchange": "", "routing_key": "out"} | destination
        )
        ends = partial(AmqpSource, context, source), partial(AmqpDestination, context, target)
        self.tickers.append(Link(context, *ends, options or LinkOptions()))
        return self.tickers[-1]

    def link_in_doubt(self):
        """A link of which some messages have arrived, and that gets no more confirms."""
        link = self.link()
        self.tick()
        while link.status().forwarded < 5:
            assert self.step()
        self.wire_to("b").is_deaf = True
        self.wait(0.5)
        assert self.b.counts("out")[0] > link.status().forwarded
        return link
