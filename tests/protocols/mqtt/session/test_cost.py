"""A device's message comes alone, so it shares none of its calls with others until it has joined a run."""

import sys
from types import FrameType

from node.session.interfaces import Write
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet

CALLS_MAX = 10


def test_message_to_a_clean_session_of_the_same_node_takes_few_calls() -> None:
    fleet = Fleet(1)
    fleet.connect(version=4).subscribe(("d/#", 1))
    device = fleet.connect(version=4)
    packet = wire.publish("d/1", b"x", version=4, qos=1, packet_id=7)
    for _ in range(2):
        device.send(packet)
    frontend = fleet.cores[1].frontend
    subscriber, publisher = [session.conn for session in frontend.sessions()]
    calls = []

    def note(frame: FrameType, event: str, _arg: object) -> None:
        # The collector may call others at any time.
        if event == "call" and frame.f_globals.get("__name__", "").startswith(("node.", "cluster.")):
            calls.append(frame.f_code.co_qualname)

    frontend.receive(publisher, packet)  # opens the run
    before = sys.getprofile()
    sys.setprofile(note)
    try:
        frontend.receive(publisher, packet)
    finally:
        sys.setprofile(before)
    assert [each.conn for each in frontend.take_output() if isinstance(each, Write)] == [
        subscriber,
        publisher,
    ]
    assert len(calls) <= CALLS_MAX, calls
