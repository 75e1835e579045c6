"""Mutual challenge-response authentication of nodes. The cluster secret itself is never sent.

    caller                                                    callee
       |  a call                                                |
       |------------------------------------------------------->|
       |                       refused; challenge: random bytes |
       |<-------------------------------------------------------|
       |  a call; claim: who calls whom, on which lane, and     |
       |  a nonce; proof: of the challenge and the claim        |
       |------------------------------------------------------->|
       |         answer: who is called; proof: of all the above |
       |<-------------------------------------------------------|
       |  the hello                                             |

Each proof is an HMAC under the secret. A challenge is valid for one call, on the connection for which it was made. So
a recorded call cannot be replayed. Both proofs name both ends, and the side that makes the proof. So a proof cannot
be reflected to its maker, or relayed to another node.

All this is in the call headers. So a node never reads a message of an unauthenticated peer, and gRPC limits headers
to a few KiB (ADR 25). If the nodes use TLS (channels.py), the proofs do not cover the certificates.
"""

import hmac
import secrets
import struct
from typing import NamedTuple

CHALLENGE_KEY = "challenge-bin"
CLAIM_KEY = "claim-bin"
PROOF_KEY = "proof-bin"
ANSWER_KEY = "answer-bin"
"""Names of headers. gRPC allows bytes only in headers whose names end in "-bin"."""

CHALLENGE_BYTES = 32
CHALLENGES_MAX = 1024
"""Challenges that nobody has used yet. Above this the oldest is dropped: a peer uses its own within milliseconds."""

_CLAIM_LAYOUT = struct.Struct(f">IIB{CHALLENGE_BYTES}s")
_ANSWER_LAYOUT = struct.Struct(">I")
_CALLER_LABEL, _CALLEE_LABEL = b"warren 1: caller", b"warren 1: called"
"""The side that makes a proof. All parts of a proof have fixed lengths, so that two different proofs never cover the
same bytes."""


class Claim(NamedTuple):
    """Who calls whom, on which lane."""

    node: int
    target: int
    lane: int
    nonce: bytes

    def encode(self) -> bytes:
        return _CLAIM_LAYOUT.pack(*self)


class AuthenticatedCaller(NamedTuple):
    """An authenticated caller, and the answer that authenticates this node to it."""

    claim: Claim
    answer: bytes
    proof: bytes


def make_claim(node: int, target: int, lane: int) -> bytes:
    return Claim(node, target, lane, secrets.token_bytes(CHALLENGE_BYTES)).encode()


def prove_call(secret: bytes, challenge: bytes, claim: bytes) -> bytes:
    return hmac.digest(secret, _CALLER_LABEL + challenge + claim, "sha256")


def verify_answer(secret: bytes, challenge: bytes, claim: bytes, answer: bytes, proof: bytes) -> int | None:
    """The id of the callee. None: it does not know the secret."""
    if len(answer) != _ANSWER_LAYOUT.size or not hmac.compare_digest(
        _prove_answer(secret, challenge, claim, answer), proof
    ):
        return None
    return int(_ANSWER_LAYOUT.unpack(answer)[0])


def _prove_answer(secret: bytes, challenge: bytes, claim: bytes, answer: bytes) -> bytes:
    return hmac.digest(secret, _CALLEE_LABEL + challenge + claim + answer, "sha256")


class PeerAuthenticator:
    """The callee's side."""

    def __init__(self, secret: bytes, node: int) -> None:
        self._secret = secret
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
        self._challenges.clear()

    def is_unanswered(self, connection: str, challenge: bytes) -> bool:
        return self._challenges.get(connection) == challenge

    def admit(self, connection: str, claim: bytes, proof: bytes) -> AuthenticatedCaller | None:
        """Verify a caller's proof. None: the caller does not know the secret."""
        challenge = self._challenges.pop(connection, None)
        if challenge is None or len(claim) != _CLAIM_LAYOUT.size:
            return None
        if not hmac.compare_digest(prove_call(self._secret, challenge, claim), proof):
            return None
        answer = _ANSWER_LAYOUT.pack(self._node)
        return AuthenticatedCaller(
            Claim._make(_CLAIM_LAYOUT.unpack(claim)),
            answer,
            _prove_answer(self._secret, challenge, claim, answer),
        )
