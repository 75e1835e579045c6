"""Planted bugs in the pausing of sockets; see `tests.sim.mutants.general`."""

from typing import Any

import pytest

from node.session.flow_control.consumer_lag import Lag
from node.session.flow_control.held_input import HeldInput
from node.session.flow_control.read_gate import Hold, ReadGate
from tests.sim.mutants.members import found_as

Patch = pytest.MonkeyPatch


@found_as("paused without a reason")
def a_reason_is_cleared_behind_the_gate(patch: Patch) -> None:
    def release(_gate: ReadGate, session: Any, reason: Hold) -> None:
        session.holds &= ~reason

    patch.setattr(ReadGate, "release", release)


@found_as("reason does not end: LEASE")
def the_lease_forgets_its_sockets(patch: Patch) -> None:
    patch.setattr(HeldInput, "release", lambda held, **_: held.waiting.clear())


@found_as("reason does not end: PENDING_BYTES")
def applied_bytes_release_no_socket(patch: Patch) -> None:
    original = ReadGate.release

    def release(gate: ReadGate, session: Any, reason: Hold) -> None:
        if reason is not Hold.PENDING_BYTES:
            original(gate, session, reason)

    patch.setattr(ReadGate, "release", release)


@found_as("wait outlasts its time: consumer lag")
def only_acks_end_the_wait_for_consumers(patch: Patch) -> None:
    patch.setattr(Lag, "release", lambda *_: None)


MUTANTS: list[tuple[Any, int]] = [
    (a_reason_is_cleared_behind_the_gate, 1),
    (the_lease_forgets_its_sockets, 62),
    (applied_bytes_release_no_socket, 3),
    (only_acks_end_the_wait_for_consumers, 21),
]
