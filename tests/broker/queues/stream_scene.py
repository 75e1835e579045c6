"""A stream on bare queue machines, with its publishers and readers."""

from cluster.types import Entry
from node.broker.effects import Deliver, Reply
from node.broker.queues import commands
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams.commands import Seek, Whence
from node.control.merger import MERGES
from tests.broker.queues.driver import Driver, config, enqueue_with
from tests.broker.queues.replicas import Replicas
from tests.control.lone_leader import LoneLeader

UID = 7
FIRST = Seek(Whence.FIRST)


class Scene(Replicas):
    """Checks each delivery against what was published at its offset."""

    def __init__(self, **arguments):
        super().__init__()
        self.published, self.got = [], {}
        self.do(commands.create_queue(0, UID, config(x_queue_type="stream", **arguments)))

    @property
    def stream(self):
        return self.machine.stream(UID)

    def do(self, command):
        return self.note(self.submit(command))

    def note(self, effects):
        for _, effect in effects:
            for piece in effect.slices if isinstance(effect, Deliver) else ():
                offsets = range(piece.first_id - 1, piece.first_id - 1 + piece.count)
                assert list(self.bodies(piece)) == [self.published[offset] for offset in offsets]
                self.got[effect.consumer] += offsets
        return next((effect.value for _, effect in effects if isinstance(effect, Reply)), None)

    def publish(self, *sizes, **options):
        bodies = [(b"%d." % number * size)[:size] for number, size in enumerate(sizes, len(self.published))]
        self.published += bodies
        self.do(enqueue_with([UID], len(sizes), b"".join(len(b).to_bytes(8) + b for b in bodies), **options))

    def attach(self, number, start=FIRST, name=b"", prefetch=0):
        self.got[number] = []
        attach = commands.attach(
            9, number, number, UID, prefetch=prefetch, no_ack=False, exclusive=False, priority=0
        )
        return self.do(streams.attach_reader(attach, start, name))

    def ack(self, number, first, last):
        self.do(commands.settle(number, [(first + 1, last + 1)]))

    def merges(self):
        """What the leader would submit now."""
        leader = LoneLeader(
            MERGES, lambda index: Entry(index=index, term=1, kind=0, ts=0, data=self._log[index])
        )
        return leader.step(self.machine)


def with_saved_names(count):
    driver = Driver()
    driver.queue(UID, config(x_queue_type="stream"))
    driver.run(*[streams.declare_publisher(9, UID, b"%0200d" % number) for number in range(count)])
    driver.checkpoint()
    assert not driver.machine.is_save_due
    return driver
