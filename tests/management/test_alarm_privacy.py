"""An alarm names a queue, a link or a user only to those who may enter its virtual host."""

import asyncio
from base64 import b64encode
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from node.management.alarms.disk_advice import _KINDS, DiskAdvice
from node.management.alarms.legacy import with_visible_alarms
from node.management.alarms.links import stalled_text
from node.management.alarms.replicas import Alarms
from node.management.interfaces import AlarmStatus
from node.management.memory_holders import HolderUsage
from node.sizes import Holder
from tests.management.api.client import ApiDriver


def texts_about(vhost: str, name: str) -> list[str]:
    core = MagicMock()
    core.metadata.topology.queue_by_uid.return_value = SimpleNamespace(vhost=vhost, name=name)
    core.frontend.context.input_budget.budget.holders.__getitem__.return_value = (vhost, name, 0)
    alarms = Alarms(core, {}, MagicMock(), [])
    alarms._corrupt_message_counts = {(1, 1): {1: 5, 2: 5}}
    link = {"vhost": vhost, "name": name, "state": "down", "stalled_s": 9999, "reason": f"(404) {name}"}
    return [
        str(stalled_text([link, link])),
        str(HolderUsage(Holder.BINDINGS, "queues", 9, "", vhost, name, 9)),
        alarms._describe_affected_queues([(1, 1)]),
        alarms._diverged_queues(MagicMock(entities=[1, 2])),
        next(alarms._partial_message_alarms()).text,
        *(
            DiskAdvice(core)._advise(kind._replace(measure=lambda *_: 1234), [(core, 1)] * 2)
            for kind in _KINDS
        ),
    ]


@pytest.mark.parametrize("vhost", ["/", "secret", "it's `secret`"])
@pytest.mark.parametrize("name", ["secret", "--vhost=own", "secret' of vhost 'own'\"\\\n` (1 MiB) secret"])
def test_names_are_shown_only_with_their_virtual_host(vhost: str, name: str) -> None:
    row = {"alarms": [{"text": text} for text in texts_about(vhost, name)]}
    assert with_visible_alarms(row, [vhost]) == row
    for alarm in with_visible_alarms(row, ["own"])["alarms"]:
        assert "secret" not in alarm["text"] and "of another vhost" in alarm["text"]


@pytest.mark.parametrize("path", ["/status", "/api/status", "/api/nodes", "/api/nodes/n1"])
def test_each_route_filters(path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    api = ApiDriver()
    api.use_real_status()
    api.add_vhost("shop")
    api.add_user("admin", "administrator")
    api.add_user("inside", "monitoring", vhost="shop")
    api.add_user("outside", "monitoring", vhost="/")
    alarms = [AlarmStatus("disk", text, 1) for text in texts_about("shop", "secret")]
    monkeypatch.setattr(Alarms, "active", lambda _: alarms)
    monkeypatch.setattr(api.here, "attention", api.node.status.attention)  # type: ignore[attr-defined]  # the real one
    for user in ("admin", "inside", "outside"):
        login = f"Basic {b64encode(f'{user}:right'.encode()).decode()}"
        answer = asyncio.run(api.read(path, Authorization=login, Forwarded="for=192.0.2.1"))
        assert "has carried nothing" in answer and ("secret" in answer) == (user != "outside")
