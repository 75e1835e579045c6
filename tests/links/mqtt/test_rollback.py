"""A bridge loses no new message at QoS 2 after one of its clusters was restored."""

from functools import partial

import pytest

from cluster.backup.restore import restored_rows
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from tests.links.mqtt.sites import Device, Sites, carry, numbers
from tests.links.streams import restart, snapshot
from tests.node.single_node import SHARD
from tests.sweeps import sweep


@pytest.mark.each_choice
@pytest.mark.parametrize("side", ["near", "far"])
@pytest.mark.parametrize("packets", sweep(range(10), sample=[3, 4]))
def test_new_messages_cross_whichever_packet_ids_were_open(side, packets):
    sites = Sites()
    sites.start()
    broker = getattr(sites, side)._broker

    def publish(*payloads):
        for device in (sites.near, sites.far):
            device.publish("t", *payloads, qos=2)

    publish(b"kept")
    carry(sites, packets)
    earlier = snapshot(broker)
    sites.wait(1)
    publish(b"lost", b"lost")
    carry(sites, packets)
    earlier[SHARD].rows.update(restored_rows(()))
    bridges, sites.tickers = sites.tickers, []
    for wire in sites.wires:
        wire.cut()
    restart(broker, earlier)
    broker.sessions["mqtt"] = partial(MqttSession, service=broker.core.service(MqttService))
    sites.context = sites.a.context()
    setattr(sites, side, Device(broker))
    publish(*numbers(4))
    sites.tickers = bridges
    sites.start()
    sites.wait(3)
    for device in (sites.near, sites.far):
        assert [each for each in device.payloads if each.isdigit()] == numbers(4)
