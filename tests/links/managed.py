"""A broker of pair.py with its manager, as an operator sees it."""

from node.broker.metadata import changes
from node.links.manager import LinkManager, ManagerOptions
from node.management.interfaces import Caller
from node.management.links import LinkChanges
from node.management.view.node import NodeView
from tests.links.pair import Network

NAMES = ("/", "shovel", "s")
LOCAL = {"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out"}


def value_of(**keys):
    """`LOCAL`, with `src_uri` for src-uri."""
    return LOCAL | {key.replace("_", "-"): value for key, value in keys.items()}


def numbered(count):
    return [b"%d" % number for number in range(count)]


class Site:
    """`here` has the links, and `there` is amqp://there."""

    def __init__(self):
        self.network = Network()
        self.here, self.there = self.network.broker("here"), self.network.broker("there")
        self.metadata, self.wait = self.here.core.metadata, self.network.wait
        self.reports = []
        self.start_manager()

    def start_manager(self):
        self.manager = LinkManager(self.here.core, self.here, ManagerOptions("here"), self.reports.append)
        self.network.tickers[:] = [self.manager]

    def submit(self, command, seconds=2):
        self.here.core.submit(0, command)
        self.here.turn()
        self.wait(seconds)

    def shovel(self, name="s", *, user="guest", is_paused=False, seconds=2, **keys):
        """The user None is the definitions file."""
        links = LinkChanges(NodeView(self.here.core), user and Caller(user, ()))
        self.submit(links.set(("/", "shovel", name), value_of(**keys), is_paused=is_paused)(0), seconds)

    def control(self, action):
        self.submit(LinkChanges(NodeView(self.here.core), Caller("guest", ())).control(NAMES, action)(0))

    def delete(self):
        self.submit(changes.clear_parameter(0, *NAMES))

    def add_user(self, name):
        self.submit(
            changes.add_user(0, name, b"", b"") + changes.set_permissions(0, name, "/", ".*", ".*", ".*")
        )

    @property
    def row(self):
        (row,) = self.manager.rows()
        return row

    def queues_there(self):
        return [queue.name for queue in self.there.core.metadata.topology.queues("/")]
