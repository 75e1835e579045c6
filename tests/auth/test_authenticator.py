"""Whoever reaches a port can ask for as many password checks as they like; a node must not pay for each of them."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from node.auth.authenticator import TOO_BUSY_ANSWER, Authenticator
from node.auth.client_address import ForwardedAddress
from node.auth.http_checks import PASSWORD_PLACES
from node.auth.login_throttle import BURST_COUNT, CHECKS_PER_S, WAIT_S_MAX
from node.auth.oauth.setup import make_token_verifier
from node.auth.oauth.tokens import TokenVerifier
from node.auth.password_checks import THREADS_MAX
from node.broker.metadata import changes
from node.broker.metadata.accounts.passwords import hash_password
from node.broker.metadata.machine import MetadataMachine
from node.config.settings import load
from node.session.access.token_scopes import Identity
from node.session.interfaces import CheckLogin
from tests.auth.oauth.signer import AUDIENCE, Signer
from tests.broker.metadata.driver import MetadataDriver
from tests.contract.broker import PASSWORD, user_with_permissions

SALT = bytes(16)
HERE = "127.0.0.1"


def run(
    scenario: Callable[[Authenticator], Awaitable[None]],
    topology: MetadataMachine | None = None,
    tokens: TokenVerifier | None = None,
) -> None:
    """Run a scenario against an authenticator."""

    async def main() -> None:
        logins = Authenticator(lambda: metadata, tokens)
        try:
            await scenario(logins)
        finally:
            logins.close()

    metadata = topology or MetadataMachine(1)
    asyncio.run(main())


async def is_let_in(logins: Authenticator, user: str, password: str, address: str) -> bool:
    return isinstance(await logins.identify(user, password, address), Identity)


def test_few_passwords_are_checked_at_once() -> None:
    """Each check takes 19 MiB and a core."""
    before = threading.active_count()

    async def scenario(logins: Authenticator) -> None:
        count = THREADS_MAX + 2
        answers = await asyncio.gather(
            *[is_let_in(logins, "guest", f"wrong {number}", HERE) for number in range(count)]
        )
        assert answers == [False] * count
        assert threading.active_count() - before <= THREADS_MAX

    run(scenario)


@pytest.mark.parametrize("password", ["guest", "wrong"])
def test_password_that_was_checked_is_answered_at_once(password: str) -> None:
    """Clients come again and again: those with a wrong password must not keep out the others."""

    async def scenario(logins: Authenticator) -> None:
        first = await is_let_in(logins, "guest", password, HERE)
        logins.close()  # from here on nothing can be checked
        assert first is await is_let_in(logins, "guest", password, HERE) is (password == "guest")

    run(scenario)


def test_cache_is_invalidated_when_the_password_changes() -> None:
    """The old one was right, and the new one was wrong."""
    topology = MetadataDriver()

    async def scenario(logins: Authenticator) -> None:
        assert [await is_let_in(logins, "guest", each, HERE) for each in ("guest", "new")] == [True, False]
        topology.run(changes.add_user(1, "guest", SALT, hash_password("new", SALT), ()))
        assert [await is_let_in(logins, "guest", each, HERE) for each in ("guest", "new")] == [False, True]

    run(scenario, topology.machine)


def test_cache_forgets_deleted_users_and_keeps_the_others() -> None:
    topology = MetadataDriver()

    async def scenario(logins: Authenticator) -> None:
        assert await is_let_in(logins, "guest", "guest", HERE)
        for user in "abcdef":
            topology.run(user_with_permissions(user)[0])
            assert await is_let_in(logins, user, PASSWORD, HERE)
            topology.run(changes.delete_user(1, user))
        assert len(logins._password_checks._accepted) <= 3
        logins.close()  # from here on nothing can be checked
        assert await is_let_in(logins, "guest", "guest", HERE)

    run(scenario, topology.machine)


def test_many_connections_of_one_program_wait_for_one_check() -> None:
    """They come together when a node restarts, and none of them is taken for somebody who guesses."""

    async def scenario(logins: Authenticator) -> None:
        assert all(await asyncio.gather(*[is_let_in(logins, "guest", "guest", HERE) for _ in range(500)]))

    run(scenario)


def test_guessing_is_throttled_by_address_and_user() -> None:
    """Guesses at the same time are no way around it: once too many wait, further ones are refused unread."""

    async def scenario(logins: Authenticator) -> None:
        wrong = [f"guess {number}" for number in range(BURST_COUNT + WAIT_S_MAX * CHECKS_PER_S + 5)]
        guesses = [asyncio.create_task(is_let_in(logins, "guest", each, HERE)) for each in wrong]
        await asyncio.sleep(0)  # now all have been asked
        assert not await is_let_in(logins, "guest", "guest", HERE)
        assert await is_let_in(logins, "guest", "guest", "10.0.0.7")
        for guess in guesses:
            guess.cancel()

    run(scenario)


def test_trying_many_users_delays_no_other_address() -> None:
    """All checks share few threads, so each address has one check there at a time."""

    async def scenario(logins: Authenticator) -> None:
        flood = [
            asyncio.create_task(is_let_in(logins, f"user {number}", "x", "10.0.0.7")) for number in range(50)
        ]
        await asyncio.sleep(0)
        assert await is_let_in(logins, "guest", "guest", HERE)
        assert sum(task.done() for task in flood) < 10
        for task in flood:
            task.cancel()

    run(scenario)


def test_only_invalid_tokens_of_messaging_clients_are_delayed(tmp_path: Path) -> None:
    """Also from the same address, and with the same name beside the token."""
    signer = Signer()
    keys = str(signer.write(tmp_path / "keys.json"))
    tokens = make_token_verifier(load(None, {"oauth_resource_server_id": AUDIENCE, "oauth_keys_file": keys}))

    async def scenario(logins: Authenticator) -> None:
        wrong = [signer.token(aud="other")] * (BURST_COUNT + WAIT_S_MAX * CHECKS_PER_S)
        answers: asyncio.Queue[int] = asyncio.Queue()
        for conn, token in enumerate([*wrong, signer.token()]):
            logins.answer(
                CheckLogin(conn, "PLAIN", "", token, HERE), lambda conn, _: answers.put_nowait(conn)
            )
        first = {await answers.get() for _ in range(BURST_COUNT + 1)}
        assert len(wrong) in first
        assert isinstance(await logins.identify("", wrong[0], HERE), str)
        assert len(first) + answers.qsize() <= len(wrong)

    run(scenario, tokens=tokens)


@pytest.mark.parametrize("user", ["guest", "nobody {}"])
def test_guesses_behind_a_proxy_keep_nobody_else_out(user: str) -> None:
    async def scenario(logins: Authenticator) -> None:
        guesser, person = (ForwardedAddress("10.0.0.1", [each]) for each in ("192.0.2.1", "192.0.2.2"))
        guesses = [
            asyncio.create_task(logins.identify(user.format(number), f"guess {number}", guesser))
            for number in range(2 * PASSWORD_PLACES.waiting)
        ]
        assert await guesses[-1] == TOO_BUSY_ANSWER
        assert await is_let_in(logins, "guest", "guest", person)
        assert await is_let_in(logins, "guest", "guest", guesser)
        assert not guesses[PASSWORD_PLACES.waiting - 1].done()

    run(scenario)
