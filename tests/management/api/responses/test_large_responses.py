"""A response takes little more memory than its messages, and all large ones together are bounded."""

import asyncio
import json
import tracemalloc
from base64 import b64encode

import pytest

from node.errors import ResourceError
from node.management.api.resources.messages import get_publish
from node.management.api.resources.messages.payloads import PIECE_BYTES, show_payload
from node.management.api.resources.topology.bindings import AllBindings
from node.management.api.responses import response_budget
from node.management.api.responses.json_writer import encode_json, stream_json
from node.management.api.responses.pagination import PAGE_SIZE_MAX, Listing
from node.management.api.responses.response_budget import ResponseBudget
from node.session.flow_control.memory_guard import Room
from tests.management.api.client import ApiDriver
from tests.node.parts import memory_guard_of

GIB = 1 << 30
GET = {"count": 9, "ackmode": "ack_requeue_false", "encoding": "auto"}
ACROSS_PIECES = "\0" * (PIECE_BYTES - 1) + '\N{RABBIT}"'


@pytest.fixture
def api() -> ApiDriver:
    """Its queue has three messages, and its node no free memory."""
    api = ApiDriver()
    api("PUT", "queues/%2F/q", {"durable": True})
    message = {"properties": {}, "routing_key": "q", "payload_encoding": "string"}
    for payload in (ACROSS_PIECES, "b", "c"):
        api("POST", "exchanges/%2F/amq.default/publish", message | {"payload": payload})
    memory_guard_of(api.core).set_headroom(Room(0, 4 << 20), [])
    return api


@pytest.mark.parametrize("byte", [b"\0", b"\xff"])
def test_payload_is_never_encoded_at_once(byte: bytes) -> None:
    payload = byte * (4 << 20)

    async def send() -> int:
        page = {"items": [show_payload(payload, is_whole=True)]}
        return sum([len(chunk) async for chunk in stream_json(iter([page]))])

    tracemalloc.start()
    try:
        assert asyncio.run(send()) > len(payload) > tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("end", "is_whole", "is_text"),
    [(b"", True, True), (b"\xf0\x9f", False, True), (b"\xf0\x9f", True, False), (b"\xffx", False, False)],
)
def test_pieces_add_up_to_the_payload(end: bytes, is_whole: bool, is_text: bool) -> None:
    payload = ACROSS_PIECES.encode() + end
    rows = json.loads(asyncio.run(encode_json([show_payload(payload, is_whole=is_whole)] * 7)))
    assert [row["payload"] for row in rows] == [ACROSS_PIECES if is_text else b64encode(payload).decode()] * 7


def test_get_is_refused_before_it_takes_a_message(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    budget = ResponseBudget(api.view)
    monkeypatch.setattr("node.management.api.server.ResponseBudget", lambda _: budget)
    api.restart_server()
    monkeypatch.setattr(response_budget, "WAIT_S_MAX", 0)
    with budget.claim("guest", is_repeatable=True) as unread:
        unread.add(GIB)
        assert api("POST", "queues/%2F/q/get", GET).status == 503
        assert api("GET", "queues").status == 200
    rows = api("POST", "queues/%2F/q/get", GET).json
    assert [(row["payload"], row["redelivered"]) for row in rows] == [
        (each, False) for each in (ACROSS_PIECES, "b", "c")
    ]


def test_get_takes_only_as_many_messages_as_fit(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(get_publish, "FETCHED_BYTES", get_publish.GET_BYTES_MAX // 2)
    assert len(api("POST", "queues/%2F/q/get", GET).json) == 2


def test_responses_take_turns_and_only_a_repeatable_one_is_refused(api: ApiDriver) -> None:
    async def scene() -> None:
        budget = ResponseBudget(api.view)
        with budget.claim("bob", is_repeatable=True) as second:
            with budget.claim("ann", is_repeatable=True) as first:
                await first.reserve(GIB)
                waiting = asyncio.ensure_future(second.reserve(GIB))
                with budget.claim("cat", is_repeatable=False) as change:
                    change.add(GIB)
                with budget.claim("cat", is_repeatable=True) as listing, pytest.raises(ResourceError):
                    listing.add(GIB)
                await asyncio.sleep(0)
                assert not waiting.done()
            await waiting

    asyncio.run(scene())


@pytest.mark.parametrize("query", ["", "?page=1"])
@pytest.mark.parametrize(("rows", "at_once"), [(PAGE_SIZE_MAX, 5), (PAGE_SIZE_MAX + 1, 2)])
def test_long_lists_of_a_user_are_made_two_at_a_time(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch, query: str, rows: int, at_once: int
) -> None:
    budget, all_asked = ResponseBudget(api.view), asyncio.Event()
    asked, begun, begun_early = [], [], []

    async def prepare(_rows: object) -> None:
        begun.append(True)
        await all_asked.wait()

    async def get(*_: object) -> Listing[dict[str, str]]:
        asked.append(True)
        return Listing([{"name": str(number)} for number in range(rows)], prepare=prepare)

    async def scene() -> None:
        answers = asyncio.gather(*[api.request("GET", f"bindings{query}") for _ in range(5)])
        while len(asked) < 5 or len(begun) < at_once:
            await asyncio.sleep(0)
        for _ in range(100):  # any other would begin in these turns
            await asyncio.sleep(0)
        begun_early.extend(begun)
        all_asked.set()
        assert {each.status for each in await answers} == {200}

    monkeypatch.setattr("node.management.api.server.ResponseBudget", lambda _: budget)
    api.restart_server()
    monkeypatch.setattr(AllBindings, "get", get)
    asyncio.run(scene())
    assert (len(begun_early), len(begun)) == (at_once, 5)
