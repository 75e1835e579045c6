"""What a change of a history costs."""

from node.broker.queues.state.history import History
from node.broker.queues.state.rewrite import BackfillStep
from node.broker.queues.state.runs import LOG_INDEX, PLAIN_TRAITS, first_part, last_part
from tests.counting import counted

RUNS = 100
CUT_INDEX = 7


def _cut_one(run):
    return [first_part(run, 1), last_part(run, 1)] if run[LOG_INDEX] == CUT_INDEX else [run]


def test_a_rewrite_only_looks_at_the_runs_that_stay():
    history = History()
    for index in range(1, RUNS + 1):
        history.append((index, 0, 0, 2, 1, 0, PLAIN_TRAITS), index, 20, is_even=True)
    with counted() as work:
        history.rewrite(BackfillStep(_cut_one, CUT_INDEX, CUT_INDEX, {}))
    assert len(list(history.extents(0))) == RUNS + 1
    assert (history.count, history.size_bytes) == (2 * RUNS, 20 * RUNS)
    assert work.lines < 25 * RUNS
