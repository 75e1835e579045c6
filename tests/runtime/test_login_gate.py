"""Settings that refuse a login although its password is right."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest

from node.auth.authenticator import Authenticator
from node.auth.backend_chain import make_chain
from node.auth.http_login import PASSWORDS_OFF_TEXT
from node.auth.oauth.setup import make_token_verifier
from node.config.settings import load
from node.runtime.login_gate import STORED_USERS_OFF_TEXT, LoginGate
from node.runtime.standby.holder import StandbyLogins
from node.session.access.token_scopes import Identity
from node.session.interfaces import NOT_LOOPBACK, CheckLogin
from tests.auth.oauth.signer import AUDIENCE, Signer
from tests.auth.remote.service import Service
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


def test_passwords_can_be_switched_off_for_http_alone(tmp_path: Path) -> None:
    signer = Signer()
    tokens = {"oauth_resource_server_id": AUDIENCE, "oauth_keys_file": str(signer.write(tmp_path / "keys"))}

    async def run(**settings: str) -> list[object]:
        core, config = SingleNode().core, load(None, tokens | {"http_password_login": "false"} | settings)
        with closing(Authenticator(lambda: core.metadata, make_token_verifier(config))) as authenticator:
            gate = LoginGate(config, host_of(core), authenticator)
            answers: list[object] = [await gate.identify("guest", "guest", "127.0.0.1")]
            gate.answer(
                CheckLogin(1, "PLAIN", "guest", "guest", "127.0.0.1"), lambda _, each: answers.append(each)
            )
            assert isinstance(await gate.identify("anna", signer.token(), "127.0.0.1"), Identity)
            return answers

    assert asyncio.run(run()) == [PASSWORDS_OFF_TEXT, Identity("guest")]
    assert asyncio.run(run(http_password_users="guest")) == [Identity("guest")] * 2


@pytest.mark.parametrize("backends", ["http,oauth2", "oauth2,http"])
def test_password_in_the_form_of_a_token_is_switched_off_too(tmp_path: Path, backends: str) -> None:
    signer = Signer()
    settings = {
        "oauth_resource_server_id": AUDIENCE,
        "oauth_keys_file": str(signer.write(tmp_path / "keys")),
        "auth_backends": backends,
        "http_password_login": "false",
        "http_password_users": "robot",
    }

    async def run(service: Service) -> list[Identity | str]:
        core, config = SingleNode().core, load(None, settings | service.settings)
        chain = make_chain(config)
        assert chain is not None
        with closing(Authenticator(lambda: core.metadata, make_token_verifier(config), chain)) as checks:
            gate = LoginGate(config, host_of(core), checks)
            logins = [("ezra", "ezra.jones.77"), ("robot", "ezra.jones.77"), ("", signer.token())]
            answers = [await gate.identify(*login, "127.0.0.1") for login in logins]
        await chain.close()
        return answers

    with Service() as service:
        service.rule = lambda *_: "allow administrator"
        answers = asyncio.run(run(service))
    assert [isinstance(answer, Identity) for answer in answers] == [False, True, True]
    assert [fields["username"] for *_, fields in service.requests] == ["robot"]


def test_standby_refuses_passwords_too(tmp_path: Path) -> None:
    keys = str(Signer().write(tmp_path / "keys"))
    settings = {"oauth_resource_server_id": AUDIENCE, "oauth_keys_file": keys, "http_password_login": "false"}
    settings |= {"standby_of": "https://anna:cups@127.0.0.1:1"}

    async def no_copy() -> None:
        return None

    with closing(StandbyLogins(load(None, settings), no_copy, None)) as logins:
        assert asyncio.run(logins.log_in("guest", "guest", "127.0.0.1")) == PASSWORDS_OFF_TEXT
