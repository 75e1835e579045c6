"""Each reason for an exit names who asks for it, in the swarm's checks and in the manual."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.broker.queues.state import waiting_letters
from node.broker.queues.state.books import Exit
from tests.sim import swarm
from tests.sim.checks import exits
from tests.sim.checks.exits import GROUNDS
from tests.sim.checks.requests import Request, Requests
from tests.sim.features.dead_letter_targets import MissingTarget
from tests.sim.run import Report, Run

SINGLE_NODE_SEED = 6
MANUAL = Path(__file__).parents[2] / "docs/operations/monitoring.md"
ROWS = re.findall(r"(?m)^\| `(\w+)` \| [^|]+ \| ([^|]+) \|$", MANUAL.read_text())
"""The reason, and who asks for it."""


def small_run(*features: str) -> Run:
    """A run of the swarm on a single node, which is enough for messages to leave."""
    run = swarm.staged(SINGLE_NODE_SEED, set(features))
    assert run.node_count == 1
    run.is_measured = False
    return run


@pytest.mark.parametrize("reason", Exit, ids=lambda reason: reason.name)
def test_a_reason_names_who_asks_for_it(reason: Exit) -> None:
    assert reason in GROUNDS, "say in tests/sim/checks/exits.py who asks for it, and how the swarm can tell"
    askers = dict(ROWS).get(reason.name.lower())
    assert askers, f"say in {MANUAL.name} who asks for it"
    named = set(re.findall(r"`(x-[a-z-]+)", GROUNDS[reason].who))
    assert named <= set(re.findall(r"`(x-[a-z-]+)", askers)) & QUEUE_ARGUMENTS.keys()


@pytest.mark.parametrize(("request_", "reason"), [(Request.ACK, "acked"), (Request.PURGE, "purged")])
def test_an_exit_is_reported_if_its_request_was_never_made(
    request_: Request, reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    make = Requests.make
    monkeypatch.setattr(
        Requests, "make", lambda requests, made, *rest: made is request_ or make(requests, made, *rest)
    )
    failure = small_run("purges", "AMQP 0-9-1").execute().failure
    assert re.match(f"unasked exit: .* as {reason} ", failure)


def test_an_argument_that_no_client_has_sent_is_no_ground(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Requests, "configure", lambda *_: None)
    assert re.match("unasked exit: .* as maxlen ", swarm.staged(1, {"drop-head"}).execute().failure)


def test_dead_letters_go_at_their_bound_and_not_before(monkeypatch: pytest.MonkeyPatch) -> None:
    def run_with_small_bound() -> Report:
        run = small_run("missing targets")
        run.limits.constants.append((waiting_letters, "WAITING_MAX", 5))
        run.history.may_lose[MissingTarget.name] = None
        return run.execute()

    report = run_with_small_bound()
    assert (report.failure, report.changes["exits: waiting_limit"] > 0) == ("", True)
    monkeypatch.setattr(exits, "waiting_letters", SimpleNamespace(WAITING_MAX=1_000))
    assert re.match("unasked exit: .* as waiting_limit ", run_with_small_bound().failure)
