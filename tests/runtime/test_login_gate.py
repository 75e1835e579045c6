"""Settings that refuse a login although its password is right."""

import asyncio

import pytest

from node.auth.authenticator import Authenticator
from node.config.settings import load
from node.runtime.login_gate import STORED_USERS_OFF_TEXT, LoginGate
from node.session.access.token_scopes import Identity
from node.session.interfaces import NOT_LOOPBACK, CheckLogin
from tests.node.parts import host_of
from tests.node.single_node import SingleNode


@pytest.mark.parametrize("address", ["127.0.0.1", "127.0.0.6", "::1"])
@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, Identity("guest")),
        ({"trust_loopback": "false"}, NOT_LOOPBACK),
        ({"trust_loopback": "false", "loopback_users": "other"}, Identity("guest")),
        ({"stored_user_login": "false"}, STORED_USERS_OFF_TEXT),
    ],
)
def test_http_and_the_ports_for_clients_get_the_same_answer(
    settings: dict[str, str], expected: object, address: str
) -> None:
    async def run() -> None:
        core = SingleNode().core
        gate = LoginGate(load(None, settings), host_of(core), Authenticator(lambda: core.metadata))
        answers = [await gate.identify("guest", "guest", address)]
        for mechanism in ("PLAIN", "EXTERNAL"):
            gate.answer(
                CheckLogin(1, mechanism, "guest", "guest", address), lambda _, answer: answers.append(answer)
            )
        assert answers == [expected] * 3

    asyncio.run(run())
