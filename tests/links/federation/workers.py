"""Consumers that work off a federated queue."""

from node.protocols.amqp091.wire import methods


class Worker:
    def __init__(self, site, prefetch=1, **arguments):
        self.client, self.done = site.client(), []
        self.client.send(
            1, methods.BasicQos(0, prefetch), methods.BasicConsume(0, "q", "w", arguments=arguments)
        )

    def work(self):
        """Acknowledge what it holds."""
        held = [each for each in self.client.take() if each.body is not None]
        self.done += held
        if held:
            self.client.send(1, methods.BasicAck(held[-1].method.delivery_tag, True))

    def leave(self):
        self.client.send(0, methods.ConnectionClose(200))

    def numbers(self):
        return [int(each.body) for each in self.done]


def fill(site, count, **options):
    site.client().publish("q", *[b"%d" % number for number in range(count)], **options)


def work(net, seconds, *workers, rounds=1):
    for _ in range(seconds * 4):
        net.tick()
        for _ in range(rounds):
            net.settle()
            for worker in workers:
                worker.work()
