"""Whatever the other broker sends, a link fails with a reason and goes on."""

import pytest

from node.links.interfaces import State
from tests.links.queue_to_queue import BODIES, Scene
from tests.sweeps import examples


@pytest.mark.parametrize(
    "answer", [b"HTTP/1.1 400 Bad Request\r\n", b"AMQP\x00\x01\x00\x00", b"\x15\x03\x03\x00\x02\x02\x0a"]
)
def test_other_protocol_is_named_as_the_cause(answer):
    scene = Scene()
    link = scene.link()
    scene.tick()
    scene.wire_to("b").receiver.received(answer)
    assert "not AMQP 0-9-1: check the port" in link.status().reason


def test_damaged_bytes_raise_nothing():
    scene, rounds, failures = Scene([]), examples(160), 0
    for _ in range(rounds):
        scene.publisher.publish("in", *BODIES[:3])
        link = scene.link()
        link.tick()
        for _ in range(14):
            for wire in scene.wires:
                if wire.incoming and scene.rng.random() < 0.15:
                    data = bytearray(b"".join(wire.incoming))
                    data[scene.rng.randrange(len(data))] = scene.rng.choice((0, 1, 2, 3, 40, 60, 255))
                    wire.incoming = [bytes(data)]
            for is_deaf in (False, True):
                for wire in scene.wires:
                    wire.is_deaf, wire.is_mute = is_deaf, not is_deaf
                scene.step()
        failures += link.status().state is State.FAILED
        link.abort()
    assert rounds // 8 < failures < rounds
