"""A shovel with `src-delete-after` moves its number of messages, wherever it is interrupted."""

import pytest

from node.links.amqp.source import AmqpSource
from tests.links.managed import NAMES, Site, numbered
from tests.sweeps import sweep

BODIES = numbered(30)
STEPS = sweep(range(20), sample=range(2, 20, 5))


def crash(site):
    """What the link has written and not yet sent is lost."""
    for wire in site.network.wires:
        wire.cut()
    site.manager.abort()
    site.start_manager()


def lose_source(site):
    for wire in site.network.wires:
        if wire.uri.host == "there":
            wire.cut()


def interrupted(interrupt, steps, delete_after):
    """Returns what has moved, and what is left."""
    site = Site()
    publisher = site.there.queue("in", *BODIES[: 20 if delete_after == "queue-length" else 30])
    site.here.queue("out")
    keys = {"src_uri": "amqp://guest:guest@there", "src_prefetch_count": 4, "src_delete_after": delete_after}
    site.shovel(**keys, seconds=0)
    for _ in range(steps):
        if not site.network.step():
            site.network.tick()
        site.here.turn()
    if delete_after == "queue-length" and site.there.counts("in")[0] < 20:
        publisher.publish("in", *BODIES[20:])
    interrupt(site)
    site.wait(15)
    assert site.metadata.parameters.get(*NAMES) is None
    return site.here.bodies("out"), site.there.bodies("in")


@pytest.mark.parametrize("delete_after", [20, "queue-length"])
@pytest.mark.parametrize("interrupt", [crash, lose_source])
def test_it_moves_exactly_its_count_from_a_warren(interrupt, delete_after):
    for steps in STEPS:
        moved, left = interrupted(interrupt, steps, delete_after)
        assert moved == BODIES[:20] and left in ([], BODIES[20:]), steps


@pytest.mark.parametrize("interrupt", [crash, lose_source])
def test_it_moves_no_more_than_its_count_from_another_broker(interrupt, monkeypatch):
    opened = AmqpSource._open

    def open_without_numbers(source):
        source.is_numbered = False
        yield from opened(source)

    monkeypatch.setattr(AmqpSource, "_open", open_without_numbers)
    for steps in STEPS:
        moved, left = interrupted(interrupt, steps, 20)
        assert set(BODIES[:16]) <= set(moved) <= set(BODIES[:20]), steps
        assert {*moved, *left} == set(BODIES), steps
