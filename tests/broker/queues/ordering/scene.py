"""An ordered queue on `Replicas`. A message is named by its body, such as `a1`, whose letter is its routing key."""

from node.broker.effects import Deliver, GetResult, Reply
from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, MessageState
from node.broker.queues.commands import MessageRange, QueueConfig
from node.message import codec
from node.message.properties import BasicProperties
from node.message.records import pack_record, read_record
from tests.broker.queues.driver import config, enqueue_with
from tests.broker.queues.replicas import Replicas

UID = 7
GETTER = 99


def names(key, count):
    return " ".join(f"{key}{number}" for number in range(1, count + 1))


class Scene(Replicas):
    """Each action returns the names of the messages that it has caused to be delivered.

    Attributes:
        held: by name, the consumer and the delivery id.
    """

    def __init__(self, x_order_by="routing-key", **arguments):
        super().__init__()
        self.held = {}
        self.do(commands.create_queue(0, UID, config(x_order_by=x_order_by, **arguments)))

    @property
    def queue(self):
        return self.machine._queues[UID]

    def do(self, command):
        return self.note(self.submit(command))

    def note(self, effects):
        while self.machine.leader_tasks().unfinished:
            effects += self.submit(commands.tick())
        pieces, names = [], []
        for _, effect in effects:
            if isinstance(effect, Deliver):
                pieces += [(effect.consumer, piece) for piece in effect.slices]
            elif isinstance(effect, Reply) and isinstance(effect.value, GetResult):
                pieces += [(GETTER, piece) for piece in (effect.value.slice, *effect.value.ahead)]
        for consumer, piece in pieces:
            for at in range(piece.count):
                names.append(self.name_of(piece.index, piece.command_offset, piece.first_record + at))
                self.held[names[-1]] = (consumer, piece.first_id + at)
        return " ".join(names)

    def name_of(self, index, command_offset, record):
        data = self._log[index]
        start, _ = commands.enqueue_layout(data, command_offset)
        return read_record(data, codec.skip(data, start, record))[0].body.decode()

    def publish(self, names, **options):
        """The header `digit` has the last character of the name, and the group the first."""
        records = [
            pack_record(
                "", name[0], BasicProperties(headers={"digit": name[-1]}, app_id=name[0]), name.encode()
            )
            for name in names.split()
        ]
        return self.do(enqueue_with([UID], len(records), b"".join(records), **options))

    def attach(self, consumer, prefetch=0):
        return self.do(
            commands.attach(
                0, consumer, consumer, UID, prefetch=prefetch, no_ack=False, exclusive=False, priority=0
            )
        )

    def kill(self, consumer):
        self.held = {name: place for name, place in self.held.items() if place[0] != consumer}
        return self.do(commands.close_session(0, consumer))

    def get(self):
        return self.do(commands.get_some(1, GETTER, GETTER, UID, 10))

    def ack(self, name, command=commands.settle, **options):
        consumer, number = self.held.pop(name)
        return self.do(command(consumer, [(number, number)], **options))

    def nack(self, name):
        return self.ack(name, commands.requeue, failed=True)

    def sleep(self, ms):
        return self.note(self.wait(ms))

    def change(self, **arguments):
        table = QueueConfig.decode(config(**arguments)).arguments
        return self.do(commands.change_queue(0, UID, self.queue.revision + 1, table))

    def read_keys(self):
        return self.note(self.backfill(UID))

    def browsed(self, state=MessageState.READY):
        """By name, the selection for a message operation."""
        found = {}
        for batch in self.machine.browse(UID, state, START_POSITION):
            for run in batch:
                due, _, _, index, offset, first = run.position
                for record in range(first, first + run.messages):
                    selection = MessageRange(index, offset, record, 1, due * (state is MessageState.DELAYED))
                    found[self.name_of(index, offset, record)] = selection
        return found

    def ready(self):
        return " ".join(self.browsed())

    def operate(self, action, name, state=MessageState.READY, value=0):
        return self.do(commands.message_op(0, UID, action, value, [self.browsed(state)[name]]))
