"""Some messages are followed, and no note of any node may contradict the logs or what the clients have seen.

The publishers of AMQP 0-9-1 give their messages ids, and flag some. In half of the runs a rule chooses among all.
"""

import re
import struct
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from node.broker.metadata import changes
from node.broker.metadata.policies.parameter import TRACE_RULE_COMPONENT
from node.message.properties import BasicProperties, decode_header
from node.session.tracing.notes import TraceNote
from node.session.tracing.ring import NoteRing, Source
from node.session.tracing.rules import Rule
from node.session.tracing.tracer import Tracer
from tests.amqp_client import PERSISTENT, AmqpClient
from tests.sim.checks.history import Message, Violation
from tests.sim.part import Part

_BODY = re.compile(rb"<(\d+):(\d+)>")
_STAYS = ("arrived", "delayed", "delivered", "returned")
_DEATHS = ("expired", "maxlen", "delivery_limit", "rejected")


class Tracing(Part):
    def __init__(self, run: Any) -> None:
        super().__init__(run)
        self._notes: list[TraceNote] = []
        self._exported: list[TraceNote] = []
        self._has_gaps = False  # some node has skipped notes of a queue

    @contextmanager
    def patches(self) -> Iterator[None]:
        publish, note, export, skip = AmqpClient.publish, Tracer.note, Tracer.export, NoteRing.skip

        def publish_with_id(client: AmqpClient, *args: Any, **keywords: Any) -> int:
            if (found := _BODY.match(args[3])) and "properties" not in keywords:
                args = (*args[:4], _with_id(int(found[1]), int(found[2]), *args[4:]))
            return publish(client, *args, **keywords)

        def keep(kept: list[TraceNote], original: Any) -> Any:
            def kept_too(tracer: Tracer, each: TraceNote, **keywords: Any) -> None:
                node: Any = tracer._node
                if self.run.cluster.cores.get(node.node_id) is node:  # a part may have another cluster
                    kept.append(each)
                original(tracer, each, **keywords)

            return kept_too

        def note_gap(ring: NoteRing, source: Source, *args: int) -> None:
            self._has_gaps |= bool(source.queue)
            skip(ring, source, *args)

        with (
            patch.object(AmqpClient, "publish", publish_with_id),
            patch.object(Tracer, "note", keep(self._notes, note)),
            patch.object(Tracer, "export", keep(self._exported, export)),
            patch.object(NoteRing, "skip", note_gap),
        ):
            yield

    def begin(self) -> None:
        core = next(iter(self.run.cluster.cores.values()))
        if self.run.seed % 2:
            rule = Rule("/", "all", None, "#", 1 << 60, "guest")
            core.submit(0, changes.set_parameter(0, "", TRACE_RULE_COMPONENT, "all", rule._asdict()))
            self.run.world.wake(self.run.world.nodes[core.node_id])

    def check(self) -> None:
        run = self.run
        run.wait(100)  # the last losses are read with a tick
        at: dict[tuple[int, ...], set[Message]] = defaultdict(set)
        for group, model in run.model.groups.items():
            for place, message in model.at.items():
                at[group, *place].add(message)
        for note in self._notes:
            if (message := _message_of(note)) is None:
                continue
            if not note.queue:
                self._check_answer(note, message)
            elif note.queue in run.homes:
                place = (note.name or note.order[2:-1])[1:]
                there = {each for group in run.homes[note.queue] for each in at[group, *place]}
                is_merged = not there and not note.order  # a stream has moved it to another entry
                _require(message in there or is_merged, note, f"the log has {there} there")
                self._check_outcome(note, message)
        self._check_timelines()
        self._check_dead_letters()
        self._check_spans()
        run.changes["notes of timelines"] += sum([bool(note.order) for note in self._notes])
        run.changes["notes of losses"] += sum([not note.order for note in self._notes])

    def _check_answer(self, note: TraceNote, message: Message) -> None:
        history = self.run.history
        queues = history.targets.get(message, ())
        if not queues or not all(each in self.run.homes for each in queues):
            return  # an exclusive queue has no log
        if note.event == "confirmed":
            is_logged = any(message in model.messages for model in self.run.model.groups.values())
            _require(is_logged, note, "no log has it")
        if queues == ("dedup",):
            return  # its publisher sends a message again
        if note.event == "nacked":
            _require(message not in history.confirmed, note, "it was confirmed")
        elif note.event == "confirmed" and len(queues) == 1:  # each copy of a message has its own answer
            _require(message not in history.refused, note, "a nack came")

    def _check_outcome(self, note: TraceNote, message: Message) -> None:
        history, key = self.run.history, (note.queue, message)
        is_finished = key in history.settled and note.queue not in history.takes_back
        if note.event in ("acked", "rejected"):
            _require(key in history.acked or note.queue in history.may_lose, note, "no client has settled it")
        if note.event == "acked":
            _require(not (is_finished and key in history.rejected), note, "it was rejected")
            dead = (history.dead_letter_queues.get(note.queue), message)
            _require(
                dead not in history.delivered or note.queue in history.takes_back,
                note,
                "it was dead-lettered",
            )
        elif note.event in _DEATHS:
            # Only where dead letters are checked do all clients tell their rejects from their acks.
            is_told = note.queue in history.dead_letter_queues
            is_rejected = note.event == "rejected" and (key in history.rejected or not is_told)
            _require(not is_finished or is_rejected, note, "a consumer has settled it otherwise")
        elif note.event == "refused":
            _require(key not in history.delivered, note, "it was delivered")

    def _check_timelines(self) -> None:
        """All nodes tell the same of a step. A message arrives first, and leaves its queue at most once."""
        steps: dict[tuple[int, ...], TraceNote] = {}
        for note in self._notes:
            if note.order and note.queue:
                same = steps.setdefault(note.order, note)
                _require(
                    same._replace(span=None) == note._replace(span=None), note, f"another node has {same}"
                )
        exits: dict[tuple[int, ...], TraceNote] = {}
        for order, note in sorted(steps.items()):
            _require((note.event == "arrived") == (order[-1] == 1), note, "that is not how a timeline begins")
            left = exits.get(order[:-1])
            is_in_outbox = left is not None and "dead_lettered" in left.details
            _require(
                left is None or (is_in_outbox and note.event.startswith("dead_")), note, f"it follows {left}"
            )
            if note.event not in _STAYS:
                exits[order[:-1]] = note

    def _check_dead_letters(self) -> None:
        """What has come out of a queue of dead letters is noted as a loss, unless a gap is admitted."""
        history = self.run.history
        if self._has_gaps or self.run.changes["crashes"]:
            return
        noted = {_message_of(note) for note in self._notes if note.queue and not note.order}
        named = {_message_of(note) for note in self._notes if note.event == "published"}
        for queue, message in history.delivered:
            if queue in history.dead_letters_of and message in named and message not in noted:
                raise Violation("missing note", f"{message} has come to {queue}")

    def _check_spans(self) -> None:
        by_id: dict[bytes, TraceNote] = {}
        for note in self._exported:
            if note.span is not None:
                _require(0 < note.span.since_ms <= note.at_ms, note, "its span is negative")
                same = by_id.setdefault(note.span.id, note)
                _require(same == note, note, f"its span's id is that of {same}")


def _with_id(channel: int, number: int, given: bytes | BasicProperties = PERSISTENT) -> BasicProperties:
    properties = (
        given
        if isinstance(given, BasicProperties)
        else decode_header(struct.pack(">HHQ", 60, 0, 0) + given)[1]
    )
    headers = {**(properties.headers or {}), "x-trace": True} if number % 3 == 2 else properties.headers
    return replace(properties, message_id=properties.message_id or f"sim-{channel}-{number}", headers=headers)


def _message_of(note: TraceNote) -> Message | None:
    found = re.fullmatch(r"sim-(\d+)-(\d+)", note.ids.message_id)
    return (int(found[1]), int(found[2])) if found else None


def _require(holds: object, note: TraceNote, text: str) -> None:
    if not holds:
        raise Violation("wrong note", f"{text}: {note}")
