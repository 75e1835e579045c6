"""The benchmark's fleets on real nodes: they count truly, and notice what a broker loses."""

from contextlib import closing

import pytest

from bench.generator import LoadError
from bench.wide import fleet, loads, sizes
from bench.wide.servers import Servers


@pytest.fixture
def servers():
    with Servers() as started:
        yield started


def test_a_fleet_gets_every_message_through_a_kill_and_a_restart_of_all(servers, monkeypatch):
    monkeypatch.setattr(fleet, "DEVICES_PER_PROCESS", 100)
    monkeypatch.setattr(sizes.resource, "getrlimit", lambda _: (0, sizes.SPARE_DESCRIPTORS + 100))
    figures = {}
    sizes.sessions(sizes.Trial(servers, figures, print), 301, has_tls=True)
    assert (figures["connections"], figures["deliveries"]) == (200, 3 * 301)


def test_a_fleet_notices_a_lost_session(servers):
    with closing(fleet.Fleet(servers.mqtt_hosts, 10)) as devices:
        devices.connect(10)
        devices.hang_up()
        fleet.mqtt.Publisher(servers.mqtt_hosts[0], "device-3").close()  # with a clean session
        devices.connect(10)
        with pytest.raises(LoadError, match=r"lost sessions: 1$"):
            devices.check()


def test_a_fanout_ends_when_every_queue_has_delivered_every_message(servers):
    assert set(loads.queues(servers.hosts, 50, 0)) == {"declare_s", "in_turn_s", "at_once_s", "bystander_s"}
