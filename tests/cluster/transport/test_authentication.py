"""Nobody gets in without the cluster's secret, whatever is replayed or reflected."""

import itertools

import pytest

from cluster.transport import authentication
from cluster.transport.authentication import (
    CHALLENGES_MAX,
    Claim,
    PeerAuthenticator,
    make_claim,
    prove_call,
    verify_answer,
)
from tests.cluster.transport.caller import SECRET

LINE = "ipv4:10.0.0.1:4000"


def test_both_ends_prove_that_they_know_the_secret() -> None:
    """The caller learns which node it reached, the callee which one calls."""
    gate, claim = PeerAuthenticator(SECRET, 2), make_claim(1, 2, 1)
    given = gate.challenge(LINE)
    admission = gate.admit(LINE, claim, prove_call(SECRET, given, claim))
    assert admission is not None
    assert admission.claim[:3] == (1, 2, 1)
    assert verify_answer(SECRET, given, claim, admission.answer, admission.proof) == 2


def test_a_proof_is_good_for_one_call_on_its_connection() -> None:
    """A replay fails, on the same connection and on another one."""
    gate, claim = PeerAuthenticator(SECRET, 2), make_claim(1, 2, 1)
    overheard = prove_call(SECRET, gate.challenge(LINE), claim)
    assert gate.admit("ipv4:10.0.0.9:4000", claim, overheard) is None
    gate.challenge("ipv4:10.0.0.9:4000")
    assert gate.admit("ipv4:10.0.0.9:4000", claim, overheard) is None
    assert gate.admit(LINE, claim, overheard) is not None
    assert gate.admit(LINE, claim, overheard) is None
    gate.challenge(LINE)
    assert gate.admit(LINE, claim, overheard) is None


def test_one_wrong_guess_uses_the_challenge_up() -> None:
    """A caller cannot try many proofs of one challenge."""
    gate, claim = PeerAuthenticator(SECRET, 2), make_claim(1, 2, 1)
    right = prove_call(SECRET, gate.challenge(LINE), claim)
    assert gate.admit(LINE, claim, bytes(32)) is None
    assert gate.admit(LINE, claim, right) is None


def test_what_is_claimed_cannot_be_changed_on_the_way() -> None:
    """Neither who calls, nor whom, nor on which lane."""
    gate, claim = PeerAuthenticator(SECRET, 2), make_claim(1, 2, 1)
    for at in range(len(claim)):
        changed = claim[:at] + bytes([claim[at] ^ 1]) + claim[at + 1 :]
        assert gate.admit(LINE, changed, prove_call(SECRET, gate.challenge(LINE), claim)) is None


def test_a_node_rejects_its_own_reflected_proofs() -> None:
    """An impostor can only reflect a node's call, and the answer then names the node itself."""
    gate, claim = PeerAuthenticator(SECRET, 1), make_claim(1, 2, 1)
    given = gate.challenge(LINE)
    called = prove_call(SECRET, given, claim)
    assert verify_answer(SECRET, given, claim, bytes(4), called) is None
    admission = gate.admit(LINE, claim, called)
    assert admission is not None
    assert verify_answer(SECRET, given, claim, admission.answer, admission.proof) == 1
    assert verify_answer(SECRET, given, claim, (2).to_bytes(4), admission.proof) is None


@pytest.mark.parametrize("claim", [b"", b"x", bytes(100), Claim(1, 2, 1, b"").encode()[:-1]])
def test_a_claim_of_another_form_is_refused(claim: bytes) -> None:
    """Also with a proof that is right for it."""
    gate = PeerAuthenticator(SECRET, 2)
    assert gate.admit(LINE, claim, prove_call(SECRET, gate.challenge(LINE), claim)) is None
    assert gate.admit(LINE, claim, b"") is None
    assert verify_answer(SECRET, bytes(32), claim, b"", b"") is None


def test_challenges_are_bounded_and_the_oldest_goes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Callers that never answer their challenge do not fill the memory."""
    counter = itertools.count()
    monkeypatch.setattr(authentication.secrets, "token_bytes", lambda size: next(counter).to_bytes(size))
    gate = PeerAuthenticator(SECRET, 2)
    given = [gate.challenge(f"{LINE}{number}") for number in range(CHALLENGES_MAX + 1)]
    assert not gate.is_unanswered(f"{LINE}0", given[0])
    assert gate.is_unanswered(f"{LINE}1", given[1])
