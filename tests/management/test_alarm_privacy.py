"""An alarm names a queue, a link or a user only to those who may enter its virtual host."""

import asyncio
import json
from base64 import b64encode
from dataclasses import asdict
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from node.management.alarms import clients, replicas
from node.management.alarms.disk_advice import _KINDS, DiskAdvice
from node.management.alarms.links import check_links
from node.management.alarms.privacy import read_text, with_visible_alarms
from node.management.finding import Finding, Text, mention
from node.management.interfaces import AlarmStatus
from node.management.memory_holders import NAME_SIZE_MAX, HolderUsage
from node.management.stats.local import NodeInfo
from node.sizes import Holder
from tests.management.api.client import ApiDriver

UNUSUAL = mention("queue", "shop/secret", vhost="shop", name="secret")


def texts_about(vhost: str, name: str) -> list[Text]:
    view = MagicMock()
    view.metadata.topology.queue_by_uid.return_value = SimpleNamespace(vhost=vhost, name=name)
    view.largest_sender.return_value = (vhost, name)
    context = MagicMock(view=view)
    context.onsets.keep.return_value = {1: 5, 2: 5}
    link = {"vhost": vhost, "name": name, "state": "down", "stalled_s": 9999, "reason": f"(404) {name}"}
    return [
        check_links([link, link]).text,
        HolderUsage(Holder.BINDINGS, "queues", 9, "", vhost, name, 9).describe(),
        replicas._affected_queues(context, [(1, 1)]),
        replicas._diverged_queues(context, MagicMock(entities=[1, 2])),
        next(clients.check_partial_messages(context)).text,
        *(
            DiskAdvice(view)._advise(kind._replace(measure=lambda *_: 1234), [(view, 1)] * 2)
            for kind in _KINDS
        ),
    ]


def statuses_of(texts: list[Text]) -> list[AlarmStatus]:
    return [AlarmStatus("disk", text.full, 1, subjects=text.subjects) for text in texts]


def shown(texts: list[Text], vhost: str) -> list[str]:
    """What a reader of one vhost gets of a peer's alarms."""
    alarms = json.loads(json.dumps(list(map(asdict, statuses_of(texts)))))
    return [each["text"] for each in with_visible_alarms({"alarms": alarms}, [vhost])["alarms"]]


@pytest.mark.parametrize("vhost", ["/", "secret", "it's `secret`", "비밀 🐇\udcff"], ids=ascii)
@pytest.mark.parametrize(
    "name", ["secret", "--vhost=own", "secret' of vhost 'own'\"\\\n` (1 MiB) secret", "secret" * 42]
)
def test_names_are_shown_only_with_their_virtual_host(vhost: str, name: str) -> None:
    texts = texts_about(vhost, name)
    assert {subject[1:3] for text in texts for subject in text.subjects} == {(vhost, name)}
    assert shown(texts, vhost) == [text.full for text in texts]
    for text in shown(texts, "own"):
        assert "secret" not in text and "of another vhost" in text


def test_virtual_host_counts_with_its_whole_name() -> None:
    """The memory alarm shows only the beginning of a long name, which may be the name of another vhost."""
    texts = texts_about("v" * 255, "secret")
    assert shown(texts, "v" * 255) == [text.full for text in texts]
    assert "secret" not in str(shown(texts, "v" * NAME_SIZE_MAX))


def test_subjects_decide_and_not_the_wording() -> None:
    texts = [Finding(UNUSUAL + " is full:", "purge " + UNUSUAL).text, Text("rename queue 'a' of vhost 'b'")]
    assert shown(texts, "own") == [
        "a queue of another vhost is full: purge a queue of another vhost",
        "rename queue 'a' of vhost 'b'",
    ]


def test_stored_text_without_subjects_is_hidden_from_every_tenant() -> None:
    text = "most was held by " + read_text("queue 'secret' of vhost 'shop'", None)
    assert "secret" in text.full
    assert shown([text], "shop") == ["most was held by (only administrators may read this)"]


def test_format_string_gets_no_names() -> None:
    assert f"{UNUSUAL} is full" == "a queue of another vhost is full"


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> ApiDriver:
    api = ApiDriver()
    api.use_real_status()
    alarms = statuses_of([*texts_about("shop", "secret"), UNUSUAL])
    monkeypatch.setattr(api.node.status, "alarms", lambda: alarms)
    monkeypatch.setattr(api.here, "attention", api.node.status.attention)  # type: ignore[attr-defined]  # the real one
    return api


@pytest.mark.parametrize("path", ["/status", "/api/status", "/api/nodes", "/api/nodes/n1"])
def test_each_route_filters(api: ApiDriver, path: str) -> None:
    api.add_vhost("shop")
    api.add_user("admin", "administrator")
    api.add_user("inside", "monitoring", vhost="shop")
    api.add_user("outside", "monitoring", vhost="/")
    for user in ("admin", "inside", "outside"):
        login = f"Basic {b64encode(f'{user}:right'.encode()).decode()}"
        answer = asyncio.run(api.read(path, Authorization=login, Forwarded="for=192.0.2.1"))
        assert "has carried nothing" in answer and ("secret" in answer) == (user != "outside")
        assert "subjects" not in answer


def test_status_has_the_alarms_of_peers_filtered(api: ApiDriver) -> None:
    async def send(_node: int, query: bytes) -> list[bytes]:
        parts = [part async for part in api.node.queries.answer_peer(query)]
        return [part.replace(b'"name": "n1"', b'"name": "n2"') for part in parts]

    asked = ApiDriver("n2", send=send)
    asked.add_user("admin", "administrator")
    asked.add_user("outside", "monitoring", vhost="/")
    for user in ("admin", "outside"):
        login = f"Basic {b64encode(f'{user}:right'.encode()).decode()}"
        answer = asyncio.run(
            asked.read("/status?peer_alarms=true", Authorization=login, Forwarded="for=192.0.2.1")
        )
        assert list(json.loads(answer)["peer_alarms"]) == ["n2"]
        assert "has carried nothing" in answer and ("secret" in answer) == (user != "outside")
        assert "subjects" not in answer


def test_status_has_the_warnings_of_the_nodes_other_processes_filtered(api: ApiDriver) -> None:
    async def send(_node: int, query: bytes) -> list[bytes]:
        parts = [part async for part in api.node.queries.answer_peer(query)]
        return [part.replace(b'"name": "disk"', b'"name": "link_stalled"', 1) for part in parts]

    asked = ApiDriver("n1+2", send=send)
    asked.use_real_status()
    asked.add_user("admin", "administrator")
    asked.add_user("outside", "monitoring", vhost="/")
    for user in ("admin", "outside"):
        (alarm,) = asked("GET", "status", user=user).json["alarms"]
        assert alarm["name"] == "link_stalled"
        assert ("secret" in alarm["text"]) == (user != "outside")


def test_node_row_has_whole_texts_and_no_subjects_unless_they_are_asked_for(api: ApiDriver) -> None:
    (row,) = asyncio.run(api.node.queries.ask_all(NodeInfo())).rows
    assert {tuple(alarm) for alarm in row["alarms"]} == {("name", "text", "since_ms", "down")}
    assert "secret" in row["alarms"][0]["text"]
