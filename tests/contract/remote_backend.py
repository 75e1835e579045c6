"""A broker whose logins and permissions a stand-in for an HTTP server decides."""

import asyncio
from collections.abc import Callable

import pytest

from node.auth import backend_chain
from node.auth.remote.backend import Account, Login, Unavailable
from node.session.access.remote_grant import AccessQuestion
from tests.contract.broker import Broker

EVE, SECRET = "eve", "of-the-server"
URLS = {f"auth_http_{path}_url": "http://service.test/" for path in ("user", "vhost", "resource", "topic")}


class Server:
    """It takes `SECRET` from anybody, and allows what `forbids` does not."""

    name = "the stand-in"
    requests_max = 4
    has_topics = True
    open_kinds: frozenset[str] = frozenset()

    def __init__(self) -> None:
        self.forbids: Callable[[AccessQuestion], bool] = lambda _question: False
        self.delay_s = 0.0
        self.is_failing = False
        self.requests: list[Login | AccessQuestion] = []

    async def log_in(self, login: Login) -> Account | None:
        await self._take(login)
        return Account(login.user) if login.password == SECRET else None

    async def decide(self, account: Account, question: AccessQuestion, **_client: str) -> bool:
        await self._take(question)
        return not self.forbids(question)

    async def _take(self, request: Login | AccessQuestion) -> None:
        self.requests.append(request)
        await asyncio.sleep(self.delay_s)
        if self.is_failing:
            raise Unavailable("status 500")


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Server:
    stand_in = Server()
    monkeypatch.setattr(backend_chain, "HttpService", lambda _config: stand_in)
    return stand_in


@pytest.fixture
def broker(start, server: Server) -> Broker:
    return start(auth_backends="internal,http", **URLS)
