"""A fleet of devices returns at once."""

import asyncio
import hashlib
import threading
from base64 import b64encode
from collections import Counter

import pytest

from node.auth import fair_queue, password_checks
from node.auth.authenticator import ANSWERS_PER_TURN_MAX, TOO_BUSY_ANSWER, Authenticator
from node.auth.login_throttle import BUCKETS_MAX, BURST_COUNT, WAIT_S_MAX, LoginThrottle
from node.auth.oauth.setup import make_token_verifier
from node.broker.metadata import changes
from node.broker.metadata.accounts.passwords import import_hash
from node.config.settings import load
from node.session.access.token_scopes import Identity, TryLater
from node.session.interfaces import BAD_CREDENTIALS, CheckLogin
from tests.auth.oauth.signer import AUDIENCE, Signer
from tests.broker.metadata.driver import MetadataDriver


class Fleet:
    """Clients of an authenticator whose slow hash is a stand-in: it accepts "right" once `may_hash` is set."""

    def __init__(self, monkeypatch, tokens=None):
        self.driver = MetadataDriver()
        self.logins = Authenticator(lambda: self.driver.machine, tokens)
        self.hashed, self.answers, self.gone, self.count = [], {}, set(), 0
        self.may_hash = threading.Event()
        self._answered = asyncio.Event()
        monkeypatch.setattr(password_checks, "verify_password", self._verify)

    def _verify(self, record, password, **_):
        assert self.may_hash.wait(10)
        self.hashed.append(record.name if record else None)
        return password == "right"

    def add(self, user, fast_password=None):
        salt, stored = bytes(16), b"argon2id:" + bytes(32)
        if fast_password:
            digest = hashlib.sha256(b"salt" + fast_password.encode()).digest()
            salt, stored = import_hash(b64encode(b"salt" + digest).decode())
        self.driver.run(changes.add_user(1, user, salt, stored))
        return user

    def log_in(self, user, password="right", address="127.0.0.1"):
        self.count += 1
        request = CheckLogin(self.count, "PLAIN", user, password, address)
        self.logins.answer(request, self._take, lambda conn: conn not in self.gone)
        return self.count

    def _take(self, conn, answer):
        assert conn not in self.answers
        self.answers[conn] = answer
        self._answered.set()

    async def settle(self):
        self.may_hash.set()
        async with asyncio.timeout(10):
            while len(self.answers) < self.count:
                self._answered.clear()
                await self._answered.wait()


def run(scenario, monkeypatch, tokens=None):
    async def main():
        fleet = Fleet(monkeypatch, tokens)
        try:
            await scenario(fleet)
        finally:
            fleet.may_hash.set()
            fleet.logins.close()

    asyncio.run(main())


def test_devices_that_share_a_user_share_one_hash_and_enter_over_many_turns(monkeypatch):
    async def scenario(fleet):
        fleet.add("fleet")
        for number in range(1000):
            fleet.log_in("fleet", address=f"127.0.0.{number % 200}")
        fleet.gone.add(1)  # the one that began the check
        fleet.may_hash.set()
        while (before := len(fleet.answers)) < fleet.count:
            await asyncio.sleep(0)
            assert len(fleet.answers) - before <= ANSWERS_PER_TURN_MAX
        assert (set(fleet.answers.values()), fleet.hashed) == ({Identity("fleet")}, ["fleet"])

    run(scenario, monkeypatch)


def test_devices_with_an_old_password_do_not_hold_up_those_with_the_new_one(monkeypatch):
    async def scenario(fleet):
        fleet.log_in(fleet.add("fleet", "new"), "old")
        await fleet.settle()
        for _ in range(100):
            fleet.log_in("fleet", "old")
        assert set(fleet.answers.values()) == {BAD_CREDENTIALS}
        assert fleet.answers[fleet.log_in("fleet", "new")] == Identity("fleet")

    run(scenario, monkeypatch)


def test_a_right_password_with_a_fast_hash_passes_the_queue_and_a_wrong_one_does_not(monkeypatch):
    async def scenario(fleet):
        wrong = [fleet.log_in(fleet.add("a", "secret"), "wrong"), fleet.log_in("nobody", "wrong")]
        for number in range(100):
            user = fleet.add(f"device {number}", f"secret {number}")
            assert fleet.answers[fleet.log_in(user, f"secret {number}")] == Identity(user)
        assert not set(wrong) & set(fleet.answers)
        await fleet.settle()
        assert [fleet.answers[conn] for conn in wrong] == [BAD_CREDENTIALS] * 2
        assert fleet.hashed == ["a", None]

    run(scenario, monkeypatch)


def test_a_fast_hash_is_no_way_around_the_limit_on_guesses(monkeypatch):
    async def scenario(fleet):
        fleet.add("a", "secret")
        for number in range(BURST_COUNT + WAIT_S_MAX + 1):
            fleet.log_in("a", f"guess {number}")
        assert fleet.answers[fleet.log_in("a", "secret")] is TOO_BUSY_ANSWER

    run(scenario, monkeypatch)


def test_no_hash_is_computed_for_a_client_that_has_left(monkeypatch):
    async def scenario(fleet):
        for number in range(50):
            fleet.log_in(fleet.add(str(number)))
        await asyncio.sleep(0)  # the first check has begun
        fleet.gone.update(range(1, 50))
        await fleet.settle()
        assert fleet.hashed == ["0", "49"]
        assert fleet.answers[fleet.log_in("0")] == Identity("0"), "its hash was not in vain"

    run(scenario, monkeypatch)


@pytest.mark.parametrize(("password", "room"), [("right", 5), ("x" * 10_000, 2)], ids=["short", "long"])
def test_a_full_queue_says_try_later_and_has_room_for_other_addresses(monkeypatch, password, room):
    monkeypatch.setattr(fair_queue, "WAITING_PER_ADDRESS_MAX", 5)

    async def scenario(fleet):
        flood = [fleet.log_in(fleet.add(str(number)), password) for number in range(20)]
        other = fleet.log_in(fleet.add("other"), address="127.0.0.2")
        await fleet.settle()
        assert [fleet.answers[conn] is TOO_BUSY_ANSWER for conn in flood] == [
            number > room for number in range(20)
        ]
        assert fleet.answers[other] == Identity("other")
        assert isinstance(TOO_BUSY_ANSWER, TryLater)

    run(scenario, monkeypatch)


def test_those_who_wait_for_a_shared_check_are_bounded(monkeypatch):
    monkeypatch.setattr(password_checks, "SHARED_WAITERS_MAX", 3)

    async def scenario(fleet):
        for user in "ab":
            fleet.add(user)
            conns = [fleet.log_in(user) for _ in range(6)]
            await fleet.settle()
            assert [fleet.answers[conn] for conn in conns] == [Identity(user)] * 4 + [TOO_BUSY_ANSWER] * 2

    run(scenario, monkeypatch)


def test_a_check_that_fails_is_logged_and_its_client_may_try_again(monkeypatch, caplog):
    async def scenario(fleet):
        monkeypatch.setattr(password_checks, "verify_password", lambda *_, **__: 1 // 0)
        fleet.log_in("a"), fleet.log_in("b")
        await fleet.settle()
        assert list(fleet.answers.values()) == [TOO_BUSY_ANSWER, TOO_BUSY_ANSWER]

    run(scenario, monkeypatch)
    assert "a login could not be checked" in caplog.text


def test_many_tokens_from_one_address_are_all_checked_unless_their_clients_have_left(monkeypatch, tmp_path):
    signer = Signer()
    keys = str(signer.write(tmp_path / "keys.json"))
    tokens = make_token_verifier(load(None, {"oauth_resource_server_id": AUDIENCE, "oauth_keys_file": keys}))

    async def scenario(fleet):
        token = signer.token()
        conns = [fleet.log_in("u", token) for _ in range(100)]
        fleet.gone.update(conns[50:60])
        await fleet.settle()
        assert Counter(map(type, fleet.answers.values())) == {Identity: 90, TryLater: 10}

    run(scenario, monkeypatch, tokens)


def test_addresses_take_turns_and_a_few_cannot_fill_the_queue(monkeypatch):
    monkeypatch.setattr(fair_queue, "WAITING_MAX", 8)
    order = []

    async def main():
        queue = fair_queue.FairQueue(running_max=1, running_per_address_max=1)

        def submit(address):
            async def work():
                order.append(address)
                return address

            return queue.submit(address, work, lambda: True)

        return await asyncio.gather(*map(submit, "aaaaaabbcdef"))

    assert asyncio.run(main()) == [*"aaaaa", None, "b", None, *"cde", None]
    assert "".join(order) == "abcdeaaaa"


def test_a_storm_of_other_users_does_not_free_a_guesser():
    throttle = LoginThrottle()
    while throttle.wait_s("guesser", "admin", 0) is not None:
        pass
    for number in range(2 * BUCKETS_MAX):
        throttle.wait_s("fleet", str(number), 0)
    assert throttle.wait_s("guesser", "admin", 0) is None
