"""Stages the race between two connections of one client id."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from node.protocols.mqtt.session.service import MqttService
from tests.protocols.mqtt.client import Will
from tests.protocols.mqtt.session.fleet import Fleet

WILL = Will("state", b"gone", qos=1)


@contextmanager
def holding_back(fleet: Fleet, node: int, *groups: int) -> Iterator[None]:
    """The node's commands for these groups leave only at the end."""
    core, late = fleet.cores[node], []
    submit = core.submit

    def hold(group: int, parts: tuple[bytes, ...], **options: bool) -> None:
        late.append((group, parts)) if group in groups else submit(group, parts, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(core, "submit", hold)
        yield
    for group, parts in late:
        submit(group, parts)
    fleet.world.wake(fleet.world.nodes[node])
    fleet.wait(1_000)


def home_of(fleet: Fleet, client_id: str) -> int:
    return fleet.cores[1].service(MqttService).shard_of("/", client_id)
