"""Runs the commands of a transcript, and formats what follows from each (see transcripts/README.md)."""

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Any

from node.broker.argument_tables import encode_table
from node.broker.attempts import FAILURES_MASK, RETURNS_MASK, RETURNS_SHIFT
from node.broker.effects import (
    Cancelled,
    Deliver,
    GetResult,
    Overflowed,
    QueueEffect,
    Recall,
    Rejection,
    Reply,
    Slice,
)
from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, MessageState, cursor_after
from node.broker.queues.commands import MessageOptions, Parts, QueueConfig, pause_queue
from node.broker.queues.state.consumer import read_ahead_count
from node.broker.queues.state.runs import Run
from tests.broker.queues.replicas import Effects, Replicas

REQUEST_ID = 9
OPTIONS = {
    "expiration": "ttl_ms",
    "priority": "priority",
    "x-delay": "delay_ms",
    "x-deliver-at": "deliver_at_ms",
}
"""What a message may ask for, and how the queue machine calls it."""


class Scene:
    """Queues and consumers that have names. The name of a message is its body."""

    def __init__(self) -> None:
        self._replicas = Replicas()
        self._queues: dict[str, int] = {}
        self._consumers: dict[str, tuple[int, int]] = {}  # node, number
        self._deliveries: dict[tuple[str, str], int] = {}  # consumer, message -> delivery id
        self._shown: dict[str, str] = {}
        self._revision = 0
        self._poller = ""  # whose basic.get is not answered yet

    def run(self, line: str) -> list[str]:
        """Run a command. Returns the effects for clients, then the queues that have changed."""
        lines = list(self._run(line.split()))
        for name, uid in self._queues.items():
            state = self._describe(uid)
            if state != self._shown.get(name, "empty"):
                lines.append(f"{name}: {state}")
            self._shown[name] = state
        return lines

    # --- commands ---

    def _run(self, words: list[str]) -> Iterator[str]:
        match words:
            case ["wait", ms]:
                return self._format_effects(self._replicas.wait(int(ms)))
            case ["node", number, "dies"]:
                return self._format_effects(self._replicas.end(int(number)))
            case ["publish", queues, *rest]:
                return self._publish(queues.split(","), rest)
            case ["change", queue, *arguments]:
                return self._change(self._queues[queue], arguments)
            case ["send", "dead", "letters", "of", queue, "to", other]:
                return self._forward_dead_letters(self._queues[queue], self._queues[other])
            case [name, "polls", queue, *rest]:
                node, number, session = self._register(name, _options(rest))
                more = int(_options(rest).get("more", 0))
                command = commands.get_some(REQUEST_ID, session, number, self._queues[queue], more)
                self._poller = name
                return self._format_effects(self._replicas.submit(command, node))
            case [name, "consumes", queue, *rest]:
                node, number, session = self._register(name, _options(rest))
                command = _attach(session, number, self._queues[queue], _options(rest))
                return self._format_effects(self._replicas.submit(command, node))
            case [name, *rest] if name in self._consumers:
                command = self._consumer_command(name, rest)
                return self._format_effects(self._replicas.submit(command, self._consumers[name][0]))
        return self._format_effects(self._replicas.submit(self._queue_command(words)))

    def _queue_command(self, words: list[str]) -> Parts:
        match words:
            case ["declare", queue, *arguments]:
                uid = self._queues.setdefault(queue, len(self._queues) + 1)
                return commands.create_queue(REQUEST_ID, uid, _config(arguments))
            case ["select", queue, action, *rest]:
                return self._message_op(self._queues[queue], commands.MessageAction[action.upper()], rest)
            case ["pause" | "continue" as what, queue]:
                return pause_queue(REQUEST_ID, self._queues[queue], is_paused=what == "pause", by="eve")
            case ["purge", queue]:
                return commands.purge(REQUEST_ID, self._queues[queue])
            case ["delete", queue, *rest]:
                conditions = {"if_unused": "if-unused" in rest, "if_empty": "if-empty" in rest}
                return commands.delete_queue(REQUEST_ID, self._queues[queue], **conditions)
            case ["dead", "letters", "of", queue, "are", "taken", "up", "to", message]:
                uid = self._queues[queue]
                numbers = {
                    name: number
                    for first, dead_letter in self._replicas.machine.dead_letters(uid)
                    for number, name in enumerate(self._names(dead_letter.run), first)
                }
                return commands.dead_letters_done(uid, numbers[message])
        raise ValueError(f"transcripts/README.md has no such command: {' '.join(words)}")

    def _consumer_command(self, name: str, words: list[str]) -> Parts:
        _, number = self._consumers[name]
        match words:
            case ["acks", *messages]:
                return commands.settle(number, self._ranges(name, messages))
            case ["rejects", *messages]:
                return commands.discard(number, self._ranges(name, messages))
            case ["requeues", *messages]:
                return commands.requeue(number, self._ranges(name, messages), failed=True)
            case ["nacks", *messages]:
                return commands.nack(number, self._ranges(name, messages))
            case ["returns", "unsent", *messages]:
                return commands.requeue_unsent(number, self._ranges(name, messages))
            case ["may", "have", count, "ahead"]:
                return commands.set_read_ahead(number, int(count))
            case ["prefetches", count]:
                return commands.resize_window(number, int(count) or commands.UNLIMITED_WINDOW)
            case ["cancels"]:
                return commands.detach(REQUEST_ID, number)
            case ["disconnects"]:
                return commands.close_session(REQUEST_ID, number)
        raise ValueError(f"transcripts/README.md has no such command: {name} {' '.join(words)}")

    def _publish(self, queues: list[str], rest: list[str]) -> Iterator[str]:
        options = _options(word for word in rest if "=" in word)
        names = [word for word in rest if "=" not in word and word != "dedup"]
        fields: dict[str, Any] = {OPTIONS[name]: int(value) for name, value in options.items()}
        if "x-deliver-at" in options:
            fields["deliver_at_ms"] += self._replicas.now_ms
        if "dedup" in rest:
            fields["dedup_ids"] = tuple([name.encode() for name in names])
        uids = [self._queues[queue] for queue in queues]
        return self._enqueue(uids, names, MessageOptions(**fields) if fields else None)

    def _change(self, uid: int, arguments: list[str]) -> Iterator[str]:
        """Have a queue follow these arguments alone, whatever it followed before."""
        self._revision += 1
        command = commands.change_queue(REQUEST_ID, uid, self._revision, _table(arguments))
        yield from self._format_effects(self._replicas.submit(command))
        yield from self._format_effects(self._replicas.backfill(uid))

    def _message_op(self, uid: int, action: commands.MessageAction, words: list[str]) -> Parts:
        """Select messages wherever they are. The argument of the action comes before their names."""
        value = 0
        if action == commands.MessageAction.DELAY:
            value = self._replicas.now_ms + int(words.pop(0))
        elif action != commands.MessageAction.DELETE:
            value = self._queues[words.pop(0)]
        places = {}
        for state in MessageState:
            for step in self._replicas.machine.browse(uid, state, START_POSITION):
                for browsed in step:
                    for at in range(browsed.messages):
                        index, offset, record = cursor_after(browsed, at)[3:]
                        due = browsed.position[0] if state == MessageState.DELAYED else 0
                        one = Slice(index, offset, record, 1, 0)
                        places[self._names(one)[0]] = commands.MessageRange(index, offset, record, 1, due)
        return commands.message_op(REQUEST_ID, uid, action, value, [places[name] for name in words])

    def _forward_dead_letters(self, uid: int, other: int) -> Iterator[str]:
        """Send all dead letters, as each new leader does: it does not know which of them have come."""
        dead_letters = list(self._replicas.machine.dead_letters(uid))
        for first, dead_letter in dead_letters:
            options = MessageOptions(source_uid=uid, source_low=dead_letters[0][0], source_seq=first)
            yield from self._enqueue([other], list(self._names(dead_letter.run)), options)

    def _enqueue(self, uids: list[int], names: list[str], options: MessageOptions | None) -> Iterator[str]:
        run = (REQUEST_ID, commands.pack_targets(uids), len(names), [_record(name) for name in names])
        command = commands.enqueue(*run) if options is None else commands.enqueue_with(*run, options)
        return self._format_effects(self._replicas.submit(command), published=names)

    def _register(self, name: str, options: dict[str, str]) -> tuple[int, int, int]:
        """The node and the number of a consumer, new or not, and its session: its own unless it shares another's."""
        node, number = self._consumers.setdefault(
            name, (int(options.get("node", 1)), len(self._consumers) + 1)
        )
        return node, number, self._consumers[options.get("session-of", name)][1]

    def _ranges(self, name: str, messages: list[str]) -> list[tuple[int, int]]:
        """The last deliveries of these messages to a consumer."""
        return [(id_, id_) for id_ in sorted(self._deliveries[name, message] for message in messages)]

    # --- in words ---

    def _format_effects(self, effects: Effects, published: Iterable[str] = ()) -> Iterator[str]:
        for node, effect in effects:
            yield from self._format_effect(node, effect, list(published))

    def _format_effect(self, node: int, effect: QueueEffect, published: list[str]) -> Iterator[str]:
        match effect:
            case Reply(_, Rejection() as rejection):
                yield f"refused: {rejection.value}"
            case Reply(_, Overflowed() as refused):
                names = [name for first, last in refused.ranges for name in published[first : last + 1]]
                yield f"refused: {' '.join(names)}"
            case Reply(_, GetResult(slice_, remaining, ahead)):
                yield from self._format_deliveries(self._poller, [slice_, *ahead])
                yield f"{remaining} left"
                self._poller = ""
            case Reply(_, None) if self._poller:
                yield f"{self._poller} gets nothing"
                self._poller = ""
            case Deliver(number, slices):
                yield from self._format_deliveries(self._name_of(node, number), slices)
            case Recall(number, _, True):
                yield f"{self._name_of(node, number)} gets no more for now"
            case Recall(number):
                yield f"read-ahead is recalled from {self._name_of(node, number)}"
            case Cancelled(number):
                yield f"{self._name_of(node, number)} is cancelled"

    def _format_deliveries(self, consumer: str, slices: list[Slice]) -> Iterator[str]:
        def shown(piece: Slice) -> tuple[bool, int]:
            return (True, piece.redelivery.attempts) if piece.redelivery else (False, 0)

        for (again, attempts), pieces in groupby(slices, shown):
            names: list[str] = []
            for piece in pieces:
                for id_, name in enumerate(self._names(piece), piece.first_id):
                    self._deliveries[consumer, name] = id_
                    names.append(name)
            counts = {
                "delivery": attempts & FAILURES_MASK,
                "acquired": (attempts & RETURNS_MASK) >> RETURNS_SHIFT,
            }
            count = "".join([f", x-{name}-count {each}" for name, each in counts.items() if each])
            yield f"{consumer} gets {' '.join(names)}{' again' * (again == 1)}{count}"

    def _describe(self, uid: int) -> str:
        """Where the messages of a queue are, and which consumer is the active one if others wait."""
        machine = self._replicas.machine
        if not machine.has_queue(uid):
            end = "expired" if uid in machine.leader_tasks().expired else "deleted"
            return " | ".join([end, *self._dead_letters(uid)])
        queue = machine._queues[uid]
        ready = [run for lane in queue.in_order for run in (*lane.returned, *lane.runs())]
        places = {"ready": self._listed(ready)}
        for key, consumer in sorted(queue.consumers.by_key.items()):
            held = self._listed([run for _, chunk in sorted(consumer.chunks.items()) for _, run in chunk])
            sent = len(held) - (read_ahead_count([consumer]) if key in queue.consumers.reading_ahead else 0)
            places[f"{self._name_of(*key)} has"] = held[:sent]
            places[f"ahead of {self._name_of(*key)}"] = held[sent:]
        places["delayed"] = self._listed([run for _, run in sorted(queue.delayed)])
        parts = [f"{place} {' '.join(names)}" for place, names in places.items() if names]
        parts += self._dead_letters(uid)
        if queue.consumers.pause is not None:
            parts.append("paused")
        attached = {key: each for key, each in queue.consumers.by_key.items() if each.attached}
        active = [self._name_of(*key) for key, each in attached.items() if each is queue.consumers.active]
        if queue.settings.single_active and len(active) < len(attached):
            parts.append(f"{' '.join(active) or 'nobody'} is active")
        return " | ".join(parts) or "empty"

    def _dead_letters(self, uid: int) -> Iterator[str]:
        outbox = self._replicas.machine.dead_letters(uid)
        for why, same in groupby(outbox, lambda numbered: numbered[1].reason.name.lower()):
            yield f"dead letters {' '.join(self._listed(one.run for _, one in same))} ({why})"

    def _name_of(self, node: int, number: int) -> str:
        if not node:
            return "a lost consumer"
        return next(name for name, key in self._consumers.items() if key == (node, number))

    def _names(self, run: Run | Slice) -> list[str]:
        return [body.decode().strip() for body in self._replicas.bodies(run)]

    def _listed(self, runs: Iterable[Run]) -> list[str]:
        return [name for run in runs for name in self._names(run)]


def _options(words: Iterable[str]) -> dict[str, str]:
    return {name: value for name, _, value in (word.partition("=") for word in words)}


def _config(arguments: list[str]) -> bytes:
    table = _table([word for word in arguments if word != "auto-delete"])
    return QueueConfig(auto_delete="auto-delete" in arguments, arguments=table).encode()


def _table(arguments: list[str]) -> bytes:
    table: dict[str, Any] = {}
    for name, value in _options(arguments).items():
        table[name] = int(value) if value.lstrip("-").isdigit() else value or True
    return encode_table(table)


def _attach(session: int, number: int, uid: int, options: dict[str, str]) -> Parts:
    return commands.attach(
        REQUEST_ID,
        session,
        number,
        uid,
        prefetch=int(options.get("prefetch", 0)),
        no_ack="no-ack" in options,
        exclusive="exclusive" in options,
        priority=int(options.get("priority", 0)),
        timeout_ms=int(options.get("timeout", 0)),
    )


def _record(word: str) -> bytes:
    """A message whose body is its name; `a:20` has 20 bytes."""
    name, _, size = word.partition(":")
    body = name.encode().ljust(int(size or 0))
    return b"\0\0\0\0" + len(body).to_bytes(4, "big") + body
