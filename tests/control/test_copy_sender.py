"""The sender of a moving queue's copy, with a job that pauses at each payment."""

from unittest.mock import Mock

from cluster.types import Entry, EntryKind
from node.control.queue_moves import copy_sender
from node.control.queue_moves.copy_sender import CopySender


def test_a_step_copies_only_some_spans_of_an_entry(monkeypatch) -> None:
    made = []
    monkeypatch.setattr(
        copy_sender.hollow,
        "copy_commands",
        lambda _data, wanted, *_, **__: ((made.append(span) or span, (b"copy",)) for span in wanted),
    )

    def read(index):
        yield from ()
        return Entry(index, 1, EntryKind.BATCH, 0, b"")

    job = Mock(scan=read, read=read, spend=lambda share: iter([share]))
    job.requests.node.random_bytes = bytes
    job.machine.live.return_value = {7: 1}
    job.machine.stored_queues.return_value = {1: Mock()}
    sender = CopySender(job, Mock(), 1, Mock(), pace=lambda _: iter(()))
    steps = sender._send_messages([(7, 0, first, 1) for first in range(0, 200, 2)])
    assert next(steps) * copy_sender.STEP_RUNS_MAX == len(made) == 1
