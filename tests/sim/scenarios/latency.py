"""Measures in simulated time how long a client waits for an answer."""

from collections.abc import Callable

from tests.amqp_client import Replied
from tests.protocols.mqtt.session.fleet import GRACE_MS, Fleet
from tests.sim.cluster import SimClient

ROUND_MS = 40
"""Enough for a few rounds without a fault."""


def took_ms(fleet: Fleet, holds: Callable[[], object], ms_max: int = 5 * GRACE_MS) -> int:
    """Returns in the very millisecond in which it holds."""
    began_ms = fleet.world.now_ms
    while not holds():
        assert fleet.world.now_ms - began_ms < ms_max
        fleet.wait(1)
    return fleet.world.now_ms - began_ms


def answer_ms(fleet: Fleet, client: SimClient, kind: type = Replied) -> int:
    """Send a client's request, and wait for nothing but its answer."""
    client.events.clear()
    client.flush()
    return took_ms(fleet, lambda: any(isinstance(each, kind) for each in client.events))
