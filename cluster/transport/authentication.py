"""How two nodes prove to each other that they know the cluster's secret. The secret itself never travels.

    caller                                                    called
       |  a call                                                |
       |------------------------------------------------------->|
       |                      refused; challenge: random octets |
       |<-------------------------------------------------------|
       |  a call; claim: who calls whom, on which lane, and     |
       |  random octets; proof: of the challenge and the claim  |
       |------------------------------------------------------->|
       |         answer: who is called; proof: of all the above |
       |<-------------------------------------------------------|
       |  the hello                                             |

Each proof is an HMAC under the secret. A challenge is valid for one call, on the connection for which it was made. So a
recorded call is worth nothing later. Both proofs name both ends, and the side that makes the proof. So a proof is worth
nothing either if somebody sends it back to its maker, or on to another node.

All this stands in the headers of the calls. So a node reads only headers of a stranger, never a message, and gRPC takes
no more than some KiB of headers (ADR 25). If the nodes use TLS (channels.py), the proofs do not cover the certificates.
"""

import hmac
import secrets
import struct
from typing import NamedTuple

CHALLENGE_KEY = "challenge-bin"
CLAIM_KEY = "claim-bin"
PROOF_KEY = "proof-bin"
ANSWER_KEY = "answer-bin"
"""Names of headers. gRPC allows octets only in headers whose names end in "-bin"."""

CHALLENGE_BYTES = 32
CHALLENGES_MAX = 1024
"""Challenges that nobody has used yet. Above this the oldest is dropped: a peer uses its own within milliseconds."""

_CLAIM = struct.Struct(f">IIB{CHALLENGE_BYTES}s")
_ANSWER = struct.Struct(">I")
_CALLER, _CALLED = b"warren 1: caller", b"warren 1: called"
"""The side that makes a proof. All parts of a proof have fixed lengths, so that two different proofs never cover the
same octets."""


class Claim(NamedTuple):
    """What a caller says about itself. `nonce` is random."""

    node: int
    target: int
    lane: int
    nonce: bytes

    def encode(self) -> bytes:
        """The bytes that travel."""
        return _CLAIM.pack(*self)


class Admission(NamedTuple):
    """A caller that knows the secret, and the answer that proves to it that this node knows the secret, too."""

    claim: Claim
    answer: bytes
    proof: bytes


def make_claim(node: int, target: int, lane: int) -> bytes:
    """A new claim. Its random octets make it different from all others."""
    return Claim(node, target, lane, secrets.token_bytes(CHALLENGE_BYTES)).encode()


def prove_call(secret: bytes, challenge: bytes, claim: bytes) -> bytes:
    """The caller's proof."""
    return hmac.digest(secret, _CALLER + challenge + claim, "sha256")


def who_answers(secret: bytes, challenge: bytes, claim: bytes, answer: bytes, proof: bytes) -> int | None:
    """The node that was called. None: it does not know the secret."""
    if len(answer) != _ANSWER.size or not hmac.compare_digest(
        _prove_answer(secret, challenge, claim, answer), proof
    ):
        return None
    return int(_ANSWER.unpack(answer)[0])


def _prove_answer(secret: bytes, challenge: bytes, claim: bytes, answer: bytes) -> bytes:
    return hmac.digest(secret, _CALLED + challenge + claim + answer, "sha256")


class PeerAuthenticator:
    """The side that is called.

    Args:
        secret: of the cluster.
        node: this node.
        former_secret: another one that admits a caller; empty: none.
    """

    def __init__(self, secret: bytes, node: int, former_secret: bytes = b"") -> None:
        self._secrets = (secret, former_secret) if former_secret else (secret,)
        self._node = node
        self._challenges: dict[str, bytes] = {}  # connection -> challenge, oldest first

    def challenge(self, connection: str) -> bytes:
        """A new challenge for the next call on a connection. It replaces an earlier one."""
        self._challenges.pop(connection, None)
        if len(self._challenges) >= CHALLENGES_MAX:
            del self._challenges[next(iter(self._challenges))]
        challenge = self._challenges[connection] = secrets.token_bytes(CHALLENGE_BYTES)
        return challenge

    def withdraw_challenges(self) -> None:
        """Take back all challenges, because nobody can answer them any more."""
        self._challenges.clear()

    def is_unanswered(self, connection: str, challenge: bytes) -> bool:
        """Whether nobody has called with this challenge yet."""
        return self._challenges.get(connection) == challenge

    def admit(self, connection: str, claim: bytes, proof: bytes) -> Admission | None:
        """Judge a call. None: the caller does not know the secret."""
        challenge = self._challenges.pop(connection, None)
        if challenge is None or len(claim) != _CLAIM.size:
            return None
        proved = [
            each for each in self._secrets if hmac.compare_digest(prove_call(each, challenge, claim), proof)
        ]
        if not proved:
            return None
        answer = _ANSWER.pack(self._node)
        return Admission(
            Claim._make(_CLAIM.unpack(claim)),
            answer,
            _prove_answer(proved[0], challenge, claim, answer),
        )
