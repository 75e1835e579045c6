"""Who runs, who waits and who is refused when there are more requests than places."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from node.auth import admission
from node.auth.admission import Admission, BusyError, KnownCredentials, Places
from node.auth.client_address import ForwardedAddress, hops_of, route_of

PROXY = "10.0.0.1"


class Line:
    """One request runs at a time, once `opened` is set, and three wait."""

    def __init__(self) -> None:
        self.admission = Admission(Places(running=1, running_per_address=1, running_per_route=1, waiting=3))
        self.opened = asyncio.Event()
        self.served: list[str] = []
        self.refused: list[str] = []
        self.tasks: list[asyncio.Task[None]] = []

    async def ask(self, name: str, address: str, *hops: str) -> None:
        async def request() -> None:
            try:
                async with self.admission.place(route_of(ForwardedAddress(address, hops))):
                    await self.opened.wait()
                    self.served.append(name)
            except BusyError:
                self.refused.append(name)

        self.tasks.append(asyncio.create_task(request(), eager_start=True))

    async def drain(self) -> None:
        self.opened.set()
        await asyncio.wait(self.tasks)


def run(scenario: Callable[[Line], Awaitable[None]]) -> None:
    async def main() -> None:
        await scenario(Line())

    asyncio.run(main())


@pytest.mark.parametrize(
    ("flooder", "person"),
    [
        ((PROXY, "a"), (PROXY, "b")),
        (("10.0.0.2", "made-up {}"), (PROXY, "b")),
        ((PROXY, "a", "made-up {}"), (PROXY, "b")),
        ((PROXY, "balancer", "a"), (PROXY, "balancer", "b")),
    ],
)
def test_newcomer_takes_a_place_of_the_flood_and_goes_first(
    flooder: tuple[str, ...], person: tuple[str, ...]
) -> None:
    async def scenario(line: Line) -> None:
        for number in range(5):
            await line.ask(str(number), *(each.format(number) for each in flooder))
        assert line.refused == ["4"]
        await line.ask("person", *person)
        await line.drain()
        assert (line.served, line.refused) == (["0", "person", "1", "2"], ["4", "3"])

    run(scenario)


@pytest.mark.parametrize("cancelled", [0, 1])
def test_cancelled_request_gives_its_place_back(cancelled: int) -> None:
    async def scenario(line: Line) -> None:
        for name in "abc":
            await line.ask(name, PROXY)
        line.tasks[cancelled].cancel()
        await line.drain()
        await line.ask("d", PROXY)
        assert line.served == ["ba"[cancelled], "c", "d"]

    run(scenario)


def test_request_that_has_waited_too_long_never_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "WAIT_S_MAX", 0)

    async def scenario(line: Line) -> None:
        for name in "ab":
            await line.ask(name, PROXY)
        await line.tasks[1]
        await line.drain()
        assert (line.served, line.refused) == (["a"], ["b"])

    run(scenario)


@pytest.mark.parametrize(
    ("headers", "hops"),
    [
        ([], []),
        (
            [("X-Forwarded-For", "1.1.1.1, 2.2.2.2"), ("x-forwarded-for", "3.3.3.3:80")],
            ["3.3.3.3", "2.2.2.2"],
        ),
        ([("X-Real-IP", "1.1.1.1"), ("X-Forwarded-For", "2.2.2.2")], ["2.2.2.2"]),
        ([("Forwarded", 'for="[2001:db8::7]:80";proto=https')], ["2001:db8::/64"]),
    ],
)
def test_hops_begin_with_what_the_nearest_proxy_says(headers: list[tuple[str, str]], hops: list[str]) -> None:
    assert hops_of(headers) == hops


def test_credentials_that_were_accepted_longest_ago_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "KNOWN_MAX", 2)
    known = KnownCredentials()
    for token in "abac":
        known.add(token, user=token.upper())
    assert list(map(known.user_of, "abc")) == ["A", None, "C"]
