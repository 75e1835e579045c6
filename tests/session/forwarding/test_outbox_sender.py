"""What a sender reports to its outbox, whatever the order in which its batches end."""

from itertools import count
from types import SimpleNamespace

from node.session.clients.closes import ClosePacer
from node.session.clients.timers import Timers
from node.session.faults import Faults
from node.session.forwarding.outbox_sender import BatchScript, OutboxSender, Outcome
from node.session.pending_requests import PendingRequests, Task

GROUP, PAUSE_MS = 1, 100


class Scene:
    """Three batches are in flight, up to the numbers 10, 20 and 30. Their requests are 1, 2 and 3."""

    def __init__(self) -> None:
        self.now_ms = 0
        node = SimpleNamespace(now_ms=lambda: self.now_ms, next_id=count(1).__next__)
        self.requests = PendingRequests(node, Timers(node, ClosePacer(Faults(int, []))), 1_000)
        self.reports: list[int] = []
        context = SimpleNamespace(node=node, requests=self.requests)
        self.sender = OutboxSender(context, self.reports.append, PAUSE_MS)
        for last in (10, 20, 30):
            self.sender.send(_ends_as_answered, last=last, size_bytes=5)


def _ends_as_answered(task: Task) -> BatchScript:
    task.request(GROUP)
    return (yield)


def test_number_is_reported_only_after_all_before_it() -> None:
    scene = Scene()
    scene.requests.answer(2, Outcome.ARRIVED)
    assert scene.reports == []
    scene.requests.answer(1, Outcome.ARRIVED)
    assert (scene.reports, scene.sender.sent, scene.sender.in_flight_bytes) == ([20], 30, 5)


def test_refusal_keeps_its_batch_and_all_behind_it_for_after_a_pause() -> None:
    scene = Scene()
    for request_id, outcome in ((3, Outcome.ARRIVED), (2, Outcome.REFUSED), (1, Outcome.ARRIVED)):
        scene.requests.answer(request_id, outcome)
    assert (scene.reports, scene.sender.sent, scene.sender.pause_left_ms()) == ([10], 0, PAUSE_MS)
    scene.now_ms = PAUSE_MS
    assert not scene.sender.pause_left_ms()


def test_batch_that_was_given_up_does_not_disturb_its_repetition() -> None:
    scene = Scene()
    scene.requests.answer(1, Outcome.INTERRUPTED)
    assert (scene.sender.sent, scene.sender.pause_left_ms()) == (0, 0)
    scene.sender.send(_ends_as_answered, last=10)
    scene.requests.answer(2, Outcome.INTERRUPTED)
    scene.requests.answer(3, Outcome.ARRIVED)
    assert (scene.reports, scene.sender.sent) == ([], 10)
    scene.requests.answer(4, Outcome.ARRIVED)
    assert scene.reports == [10]
