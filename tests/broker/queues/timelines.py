"""A command that hands a traced message to the target of a move."""

from node.broker.queues.commands import Parts
from node.broker.queues.commands.tracing import TraceFlag
from node.broker.queues.moves.timelines import hand_over_traces
from node.broker.queues.observer import Timeline
from node.message.ids import MessageIds


def one_timeline(uid: int) -> Parts:
    trace_flag = TraceFlag(1, 0, 0, is_sampled=False, ids=MessageIds("", "q", "id", "", ""))
    return next(hand_over_traces(uid, [Timeline(trace_flag, 2, 0, 0, 0, 0, 1)], is_for_target=True))
