"""A change that stops a link is answered when the link has stopped, whichever node owns it."""

import random

import pytest

from node.links import catalog
from node.links.manager import TICK_MS, LinkManager, ManagerOptions
from node.management import links
from tests.links.managed import LOCAL, Site
from tests.management.api.simulated import SimulatedApi
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.links.network import Network, SimDialer

PARAMETER = "parameters/shovel/%2F/s"


class Linked(Fleet):
    """Three nodes with their links and APIs."""

    def __init__(self):
        super().__init__()
        network, self.managers, self.apis = Network(random.Random(1)), {}, {}
        network.add("here", self.cluster)
        for node, core in self.cores.items():
            dialer = SimDialer(network, self.cluster, self.world.nodes[node])
            self.managers[node] = LinkManager(core, dialer, ManagerOptions("here"), lambda _: None)
            self.apis[node] = SimulatedApi(self.cluster, node, self.apis, self.managers[node])
        self._tick()

    def _tick(self):
        for node, manager in self.managers.items():
            manager.tick()
            self.world.wake(self.world.nodes[node])
        self.world.after(TICK_MS, self._tick)

    def counts(self, name):
        """Ready, unacked, consumers."""
        record = self.cores[1].metadata.topology.queue("/", name)
        return tuple(self.cores[1].queues[record.group].counts(record.uid))


@pytest.mark.parametrize(
    ("change", "steps"),
    [
        (("PUT", "links/%2F/shovel/s/pause"), catalog.SEARCH_STEPS_MAX),
        (("DELETE", PARAMETER), catalog.SEARCH_STEPS_MAX),
        (("PUT", PARAMETER, {"value": LOCAL | {"src-queue": "other"}}), 1),
    ],
)
def test_a_message_that_follows_the_answer_stays_at_the_source(change, steps, monkeypatch):
    fleet = Linked()
    client = fleet.amqp()
    assert fleet.apis[1]("PUT", PARAMETER, {"value": LOCAL}).status == 201
    fleet.wait(1_500)
    client.amqp.publish(1, "", "in", b"before")
    fleet.finish(client)
    monkeypatch.setattr(catalog, "SEARCH_STEPS_MAX", steps)
    other = next(node for node, manager in fleet.managers.items() if not list(manager.rows()))
    assert fleet.apis[other](*change).status == 204
    client.amqp.publish(1, "", "in", b"after")
    client.flush()
    fleet.wait(1_000)
    assert (fleet.counts("in"), fleet.counts("out")) == ((1, 0, 0), (1, 0, 0))


def test_the_owner_is_asked_once_and_answers_when_its_link_has_stopped(monkeypatch):
    monkeypatch.setattr(links, "LONG_POLL_MS", 1_500)
    fleet = Linked()
    assert fleet.apis[1]("PUT", PARAMETER, {"value": LOCAL}).status == 201
    fleet.wait(1_500)
    api = next(fleet.apis[node] for node, manager in fleet.managers.items() if not list(manager.rows()))
    api.queries.clear()
    asked_ms = fleet.world.now_ms
    assert api("PUT", "links/%2F/shovel/s/pause").status == 204
    assert (len(api.queries), fleet.world.now_ms - asked_ms < links.LONG_POLL_MS) == (2, True)


def test_an_owner_without_its_lease_forwards_nothing(monkeypatch):
    """Nobody could tell it of a pause. Both ends are at another broker, which knows nothing of the lease."""
    site = Site()
    client = site.there.queue("in")
    site.shovel(src_uri="amqp://there", dest_uri="amqp://there")
    with monkeypatch.context() as patch:
        patch.setattr(site.here.core.lease, "update", lambda: None)
        patch.setattr(site.here.core.lease, "is_valid", False)
        client.publish("in", b"1")
        site.wait(1)
        assert site.there.bodies("out") == []
    site.wait(1)
    assert site.there.bodies("out") == [b"1"]
