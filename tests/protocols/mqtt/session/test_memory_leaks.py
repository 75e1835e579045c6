"""An MQTT session that has ended leaves nothing in memory, and does not wait for the collector of cycles."""

import gc
from collections import Counter

from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet


def play(fleet: Fleet, number: int) -> None:
    """Sessions of both kinds end in all ways, with deliveries and publishes in flight."""
    filters = ((f"t/{number}/+", 2), (f"$share/g/t/{number}/#", 1))
    will = wire.Will(f"w/{number}", b"x", qos=1)
    clean = fleet.connect(node=1, will=will)
    kept = fleet.kept(f"k{number}", 2, properties={"session_expiry": 1}, will=will)
    for device in (clean, kept):
        device.subscribe(*filters)
    kept.publish(f"t/{number}/a", qos=2)
    clean.publish(f"t/{number}/b", qos=1)
    successor = fleet.kept(f"k{number}", 3, properties={"session_expiry": 1})
    clean.socket.send(wire.publish(f"t/{number}/c", qos=1))
    clean.drop()
    successor.send(wire.disconnect())
    fleet.connect(node=1, user="nobody", password="wrong")
    fleet.connect(node=1).send(wire.subscribe(1, ("a", 0)), b"\0\0")
    fleet.wait(3_000)


def test_ended_sessions_leave_no_cycles() -> None:
    fleet = Fleet()
    play(fleet, 0)
    gc.collect()
    gc.disable()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        play(fleet, 1)
        gc.collect()
        left = Counter(
            type(each).__name__ for each in gc.garbage if type(each).__module__.startswith("node.")
        )
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
    assert not left
