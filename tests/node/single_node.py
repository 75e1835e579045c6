"""A `NodeCore` that is its own cluster, driven tick by tick."""

import random
from functools import partial

from cluster.multiraft.host import HostOptions
from cluster.replication.version import FLOOR
from cluster.types import METADATA_GROUP, Configuration, GroupId
from node.broker.metadata import changes
from node.control.usage_reports import DiskGauges
from node.core import NodeCore
from node.protocols.mqtt.options import MqttOptions
from node.runtime.protocols.mqtt import mqtt_services
from node.session.context import SessionOptions
from node.session.interfaces import Output
from tests.rosters import roster_of
from tests.sim.disk import Disk
from tests.sim.spill_file import SimSpillFile

START_MS = 1_700_000_000_000


SHARD = GroupId(1)
FIRST_UID = 1 << 16


class SingleNode:
    """A node that is its own cluster, with one shard; everything that it writes is durable at once."""

    election_ticks = 4

    def __init__(self, version: int = FLOOR, draw_bytes=bytes) -> None:
        self.disk = Disk()
        for group in (METADATA_GROUP, SHARD):
            self.disk.form(group, Configuration((1,)))
        self.now_ms = START_MS
        self._draw_bytes = draw_bytes
        self.start(version)

    def start(self, version: int) -> None:
        """Start a new process from what the disk holds."""
        options = HostOptions(
            1,
            roster_of(1, 1),
            boot=self.now_ms,
            election_ticks=self.election_ticks,
            version=version,
            floor=min(version, FLOOR),
        )
        self.spill_file = SimSpillFile()
        self.core = NodeCore(
            options,
            SessionOptions(),
            self.disk,
            draw=random.Random(1).randint,
            draw_bytes=self._draw_bytes,
            now_ms=self.now_ms,
            services=partial(mqtt_services, MqttOptions()),
            disk=DiskGauges(),
            spill_file=self.spill_file,
        )
        self.wait(40)

    def wait(self, ticks: int) -> None:
        """Let time pass: 20 ticks are one pass of the reconciler."""
        for _ in range(ticks):
            self.now_ms += 50
            self.core.tick(self.now_ms)
            self.turn()

    def turn(self) -> None:
        """Run turns until the node is idle."""
        for _ in range(8):
            turn = self.core.flush(self.now_ms)
            if turn.writes:
                self.disk.submit(turn.number, turn.writes)
                self.core.persisted(self.disk.sync())
            self.carry_out(turn.outputs)
            if not (turn.writes or turn.outputs or turn.more or self.core.has_pending_work()):
                return

    def carry_out(self, outputs: list[Output]) -> None:
        """Subclasses with clients override this."""

    def declare(self, *names: str, auto_delete: bool = False) -> None:
        """Declare in the metadata only, like a node that died before the queues were used."""
        for name in names:
            parts = changes.declare_queue(
                0,
                "/",
                name,
                durable=True,
                exclusive=False,
                auto_delete=auto_delete,
                arguments={},
                group=SHARD,
                session=1,
            )
            self.core.submit(METADATA_GROUP, parts)
        self.turn()
