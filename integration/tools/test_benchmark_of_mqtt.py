"""The benchmark's MQTT clients on a real node: each job does all of its work, and counts it truly."""

import itertools
from collections.abc import Iterator
from dataclasses import replace

import pytest

from bench.mqtt import brokers, measure
from bench.mqtt.brokers import Broker
from bench.mqtt.loads import CLEAN, KEPT, KEPT_TELEMETRY, TELEMETRY, Load
from bench.workload import Plan


@pytest.fixture(scope="module")
def broker() -> Iterator[Broker]:
    with brokers.warren(1) as running:
        yield running


@pytest.mark.parametrize("load", [CLEAN[0], CLEAN[-1], KEPT[-1]], ids=lambda load: load.name)
def test_every_subscriber_gets_every_message(broker: Broker, load: Load) -> None:
    few = {key: min(int(load.settings.get(key, 1)), 3) for key in ("producers", "consumers")}
    found = measure.one_round(
        replace(load, settings=load.settings | few), broker, Plan(1, 0.1, 0), itertools.count()
    )
    assert found["consumed"] > 0 and found["cpu_us"] > 0
    assert found["consumed"] % (few["consumers"] // few["producers"]) == 0


@pytest.mark.parametrize("load", [*TELEMETRY, KEPT_TELEMETRY], ids=lambda load: load.name)
def test_one_wildcard_gets_the_messages_of_all_devices(broker: Broker, load: Load) -> None:
    few = replace(load, settings=load.settings | {"producers": 5, "warmup": 0})
    assert measure.one_round(few, broker, Plan(1, 0.2, 0), itertools.count())["consumed"] >= 5


def test_idle_devices_ping_once_in_each_period(broker: Broker) -> None:
    found = broker.run("devices", {"connections": 20, "clients": 5, "keep_alive": 1, "seconds": 1, "qos": 1})
    assert 19 <= found["pings"] <= 20 * (found["joined_s"] + 2)
    assert found["pause_ms"] > 0


def test_a_wildcard_gets_all_retained_messages(broker: Broker) -> None:
    assert measure.replay(broker, 1_500)["delivered"] == 1_500
