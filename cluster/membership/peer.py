"""What a node knows of another node."""

from dataclasses import dataclass, field

from cluster.replication.envelope import Envelope, Health, HealthReport, PeerMessage


@dataclass(slots=True)
class Peer:
    """Another node. All times are those of this node's clock, unless they say otherwise."""

    boot: int = 0
    # The highest high-water mark of its store; if a lower one comes later, the store has lost something.
    mark: int = 0
    up: bool = False  # the link from this node to it is up
    # Its address has refused a connection, so the process with the epoch `boot` has ended.
    ended: bool = False
    is_dead: bool = False  # unlike `ended`, which a firewall can cause too, this is certain
    heard_ms: int = 0
    alive_ms: int = 0  # when this node or one of its contacts last was in contact with it
    is_active: bool = True  # it is neither joining nor leaving
    since_ms: int = 0  # when it came up
    version: int = 0  # the newest version that its program knows; 0: the program has not said so yet
    holds_upgrade: bool = False  # the last of its processes that said so; see upgrade.py
    clock_ms: int = 0  # its own clock in its newest envelope
    contact_ms: int = 0  # it is known to have received from this node at this time or later
    report: HealthReport | None = None  # its newest one; None: there was none yet
    # By type and group: its own clock when it sent the newest of its `STATE_REPORTS`.
    report_clocks_ms: dict[tuple[type, int], int] = field(default_factory=dict)

    @property
    def can_vote(self) -> bool:
        """Whether its present process has said that it lacks nothing."""
        return self.up and self.report is not None and not self.reports(Health.RECOVERING)

    def reports(self, health: Health) -> bool:
        return self.report is not None and health in self.report.health

    def record_envelope(self, envelope: Envelope, now_ms: int) -> bool:
        """Returns whether the envelope has the newest reading of its clock. One from the bulk lane may be old."""
        self.heard_ms = now_ms
        if envelope.mark > self.mark:
            self.mark = envelope.mark
        if self.report is None:
            self.contact_ms = now_ms  # nothing is echoed before its first report
        if not envelope.clock_ms or envelope.clock_ms < self.clock_ms:
            return False
        self.clock_ms = envelope.clock_ms
        return True

    def accept_if_newest(self, report: PeerMessage, clock_ms: int) -> bool:
        """Returns whether it is the newest of its kind. Envelopes without one may overtake it on the other lane."""
        key = (report.__class__, getattr(report, "group", 0))
        if clock_ms < self.report_clocks_ms.get(key, 0):
            return False
        self.report_clocks_ms[key] = clock_ms
        return True
