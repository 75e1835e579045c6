"""Who gets in."""

import pytest

from node.auth import login_throttle
from node.limits import HANDSHAKE_TIMEOUT_MS
from node.runtime.login_gate import LoginGate
from tests.contract.broker import PASSWORD, REMOTE, USER, WITNESS, Broker
from tests.contract.client import DONE, REFUSED, WAITING
from tests.contract.drivers import main_dialects

pytestmark = [pytest.mark.parametrize("dialect", main_dialects(), ids=str), pytest.mark.rotates("dialect", 1)]


@pytest.mark.parametrize("user", [USER, "nobody"])
def test_wrong_password_and_unknown_user_look_the_same(broker: Broker, sees, caplog, user: str) -> None:
    client = broker.attempt(user, "secret-guess")
    assert (client.outcome, client.is_open) == (REFUSED, False)
    sees("a wrong user or password", client)
    assert f"refused user '{user}' from 127.0.0.1" in caplog.text
    assert "secret-guess" not in caplog.text


def test_guessing_is_slowed_down_for_the_guesser_alone(broker: Broker, sees, monkeypatch) -> None:
    monkeypatch.setattr(login_throttle, "BURST_COUNT", 1)  # each wrong password costs a slow hash
    guessers = [broker.open(host=REMOTE) for _ in range(2)]
    for number, guesser in enumerate(guessers):
        guesser.driver.connect(broker.login(USER, f"guess {number}"))
        guesser.link.send(guesser.driver.data_to_send())
    broker.wait()
    assert [guesser.is_open for guesser in guessers] == [False, True]
    sees("many wrong passwords", guessers[-1])
    assert (broker.attempt().outcome, broker.attempt(WITNESS, host=REMOTE).outcome) == (DONE, DONE)
    broker.wait(1_000)
    assert not guessers[-1].is_open


@pytest.mark.parametrize("host", [REMOTE, "::ffff:192.0.2.1", "2001:db8::1"])
def test_loopback_user_is_kept_to_this_machine(start, sees, host: str) -> None:
    broker = start(loopback_users=f"guest,{USER}")
    client = broker.attempt(host=host)
    assert client.outcome is REFUSED
    sees("a user of `loopback_users` from elsewhere", client)
    assert (broker.attempt().outcome, broker.attempt(WITNESS, host=host).outcome) == (DONE, DONE)


def test_private_network_user_is_kept_to_such_networks(start, caplog) -> None:
    broker = start(private_network_users=USER)
    outcomes = [broker.attempt(host=host).outcome for host in ("172.17.0.1", "fd00::1", "::ffff:192.0.2.1")]
    assert outcomes == [DONE, DONE, REFUSED]
    assert "private_network_users" in caplog.text
    assert broker.attempt(WITNESS, host=REMOTE).outcome is DONE


def test_nobody_is_local_without_trust_loopback(start, sees) -> None:
    broker = start(loopback_users=USER, trust_loopback=False)
    client = broker.attempt()
    assert (client.outcome, broker.attempt(WITNESS).outcome) == (REFUSED, DONE)
    sees("a user of `loopback_users` from elsewhere", client)


def test_user_needs_a_permission_in_the_vhost(broker: Broker, sees) -> None:
    client = broker.attempt(USER, PASSWORD, "/")
    assert (client.outcome, client.is_open) == (REFUSED, False)
    sees("no permission in the virtual host", client)


def test_unknown_vhost_is_refused(broker: Broker, sees, caplog) -> None:
    client = broker.attempt(USER, PASSWORD, "nowhere")
    assert (client.outcome, client.is_open) == (REFUSED, False)
    sees("an unknown virtual host", client)
    assert f"refused user '{USER}' from 127.0.0.1:{client.port}: vhost nowhere not found" in caplog.text


def test_client_may_wait_for_the_node_longer_than_a_handshake_may_take(
    broker: Broker, sees, monkeypatch
) -> None:
    """Neither a login that waits to be checked, nor a socket that the node does not read, is the client's fault."""
    answer, waiting = LoginGate.answer, []
    monkeypatch.setattr(LoginGate, "answer", lambda *arguments: waiting.append(arguments))
    checked, unread = broker.attempt(), broker.open()
    broker.wait()
    broker.cores[1].frontend.sessions()[-1].core.reading_paused = True
    broker.wait(HANDSHAKE_TIMEOUT_MS + 1_000)
    assert (checked.outcome, unread.is_open) == (WAITING, True)
    sees("its login waits for the node", checked)
    broker.loop.call_soon(answer, *waiting.pop())
    broker.wait()
    assert checked.outcome is DONE


def test_no_message_crosses_to_another_vhost(broker: Broker) -> None:
    subscriber = broker.subscriber()
    assert broker.client("guest", "guest", "/").publish() is DONE
    assert subscriber.messages == []
