"""Hands the traced messages of a sealed queue to the target of its move (`Behaviour.RELEASE_1_1`).

The command changes no replicated state; see observer.py. The target gets it before the import, while it has the table
of places. The source gets it afterwards, and reports a gap only for the messages that its leader has not handed over.
"""

import struct
from collections.abc import Iterator, Sequence
from typing import Final

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.queues.commands.fields import FieldReader, pack_blob
from node.broker.queues.commands.framing import CommandKind, Parts, frame
from node.broker.queues.commands.tracing import TraceFlag
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.observer import Timeline
from node.broker.queues.state.runs import NO_ENTRY, PLAIN_TRAITS

COMMAND_TIMELINES_MAX: Final = 128
_HEAD: Final = struct.Struct(">Q?")  # the uid, and whether it is for the target
_TIMELINE: Final = struct.Struct(">QIIqqIIHQQ??")


def hand_over_traces(uid: int, timelines: Sequence[Timeline], *, is_for_target: bool) -> Iterator[Parts]:
    """The commands have no reply."""
    for start in range(0, len(timelines), COMMAND_TIMELINES_MAX):
        some = timelines[start : start + COMMAND_TIMELINES_MAX]
        body = b"".join([pack_blob(each.trace_flag.pack()) + _TIMELINE.pack(*each[1:]) for each in some])
        yield frame(CommandKind.HAND_OVER_TIMELINES, _HEAD.pack(uid, is_for_target) + body)


def apply_hand_over(states: MoveStates, _meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    reader, timelines, observer = FieldReader(data, body, end), [], states.engine.observer
    uid, is_for_target = reader.fixed(_HEAD)
    while reader.has_more:
        timelines.append(Timeline._make((TraceFlag.unpack(reader.blob()), *reader.fixed(_TIMELINE))))
    if not is_for_target:
        observer.handed_over(uid, timelines)
    elif (copy := states.incoming.by_uid.get(uid)) is not None:
        for each in timelines:
            if each.is_stored:
                observer.adopt_stream_timeline(uid, each)
            elif (place := copy.places.translate((*each.place, 1, 0, 0, PLAIN_TRAITS))[:3])[0] != NO_ENTRY:
                observer.adopt(uid, each, place)
    yield
