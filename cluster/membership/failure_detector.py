"""The failure detector: which nodes reach each other, as far as this node knows from its links and its peers' reports.

Two nodes are in contact while envelopes pass in both directions. Each node sends each peer a `HealthReport` several
times in a grace period (`HostOptions.silent_ms_max`). The report echoes the receiver's clock, which proves when the
receiver's last envelope arrived. So a link that works in one direction, or that delivers old envelopes, is no
contact. The report also names the sender's own contacts. So every node learns of a broken link, also if it is at
neither end.

Invariant: a node loses contact with a peer after half a grace period, long before that peer may take it for dead.
"""

from collections.abc import Container, Mapping

from cluster.membership.peer import Peer
from cluster.replication.envelope import Health, HealthReport
from cluster.timeouts import SESSION_GRACE_MS

REPORTS_PER_GRACE = 10
REPORT_MS_MAX = SESSION_GRACE_MS // REPORTS_PER_GRACE
CONTACT_TIMEOUT_DIVISOR = 2
"""A contact, and with it every lease, lapses after this part of a grace period without an echo."""
assert REPORTS_PER_GRACE > 2 * CONTACT_TIMEOUT_DIVISOR, (
    "an echo takes up to two reports, which must not end a contact"
)
BROKEN_AFTER_REPORTS = 3
"""A link is broken once it was missing for so many reports: peers notice at different times that a node has gone."""
NEVER_MS = 1 << 62
STUCK_GRACE_PERIODS = 2
"""A node whose write has taken so many grace periods is of no use, even if no other node is better."""
LATE_ECHO_GRACE_PERIODS = 4
"""A starved node is too slow to stay in contact. It still takes entries while its echoes are no older than this."""

_HEALTHY = Health.LEASED  # operations on flags are slow, and nearly all reports have just this one


class FailureDetector:
    """The links between all nodes, as one node sees them.

    Args:
        grace_ms: a peer that is silent for longer is taken for dead.

    Attributes:
        contacts: the peers that this node is in contact with, ascending.
        broken: since when two nodes that are both alive have no contact, by the pair of them, ascending.
        excused_until_ms: until then, this node needs no contact with the metadata's only voter, which did not run.
        is_excused: whether that held at the last `update`.
        health, write_ms, pause_ms: of this node, for its reports.
    """

    def __init__(self, node: int, peers: Mapping[int, Peer], grace_ms: int) -> None:
        self.node = node
        self.peers = peers
        self.grace_ms = grace_ms
        self.report_period_ms = min(grace_ms // REPORTS_PER_GRACE, REPORT_MS_MAX)
        self.contacts: tuple[int, ...] = ()
        self.broken: dict[tuple[int, int], int] = {}
        self.excused_until_ms, self.is_excused = 0, False
        self.health = Health(0)
        self.write_ms = self.pause_ms = 0
        # The newest one of each contact; those of other peers are out of date.
        self._reports: dict[int, HealthReport] = {}
        self._late_peers: list[int] = []  # no contacts, although envelopes still pass in both directions
        # The contacts of this node, and of each of these.
        self._contacts_by_node: dict[int, tuple[int, ...]] = {}
        self._members: set[int] = set()
        self._alive_nodes = {node}  # this node, its contacts, and theirs
        # As `broken`, with the links that are not confirmed yet.
        self._missing_links: dict[tuple[int, int], int] = {}
        self._suspected_ms: dict[int, int] = {}  # when a link of a node was last missing
        # When each peer got its last report, and which.
        self._last_sent_reports: dict[int, tuple[int, HealthReport]] = {}

    # -- inputs ----------------------------------------------------------------------------------------

    def receive(self, node: int, report: HealthReport, now_ms: int) -> None:
        peer = self.peers[node]
        peer.report = report
        peer.contact_ms = max(peer.contact_ms, min(report.echo_ms, now_ms))
        if node in self._reports and report.contacts == self._contacts_by_node[node]:
            self._reports[node], peer.alive_ms = report, now_ms
        else:
            self.update(now_ms)

    def update(self, now_ms: int) -> None:
        """Recompute the contacts and the broken links, because time has passed or a link has changed."""
        self.contacts = tuple(
            [
                node
                for node, peer in self.peers.items()
                if peer.up and now_ms - peer.contact_ms <= self.grace_ms // CONTACT_TIMEOUT_DIVISOR
            ]
        )
        self.is_excused = now_ms < self.excused_until_ms
        self._reports = {n: report for n in self.contacts if (report := self.peers[n].report) is not None}
        self._late_peers = [
            node
            for node, peer in self.peers.items()
            if node not in self._reports and self._is_late(peer, now_ms)
        ]
        reached = {self.node: self.contacts} | {n: report.contacts for n, report in self._reports.items()}
        if reached != self._contacts_by_node or self.peers.keys() != self._members:
            self._find_missing_links(reached, now_ms)
        for node, peer in self.peers.items():
            if node in self._alive_nodes:
                peer.alive_ms = now_ms
        if self._missing_links or self.broken:
            self._suspected_ms.update((node, now_ms) for pair in self._missing_links for node in pair)
            confirmed_ms = now_ms - BROKEN_AFTER_REPORTS * self.report_period_ms
            self.broken = {
                pair: since for pair, since in self._missing_links.items() if since <= confirmed_ms
            }

    def _is_late(self, peer: Peer, now_ms: int) -> bool:
        return (
            peer.up
            and now_ms - peer.heard_ms <= STUCK_GRACE_PERIODS * self.grace_ms
            and now_ms - peer.contact_ms <= LATE_ECHO_GRACE_PERIODS * self.grace_ms
        )

    def _find_missing_links(self, reached: dict[int, tuple[int, ...]], now_ms: int) -> None:
        """This looks at all pairs of nodes, which is too dear for each tick and each report."""
        self._contacts_by_node, self._members = reached, set(self.peers)
        # A peer's roster may be older or newer, so it may name nodes that this one does not know.
        alive = self._alive_nodes = {self.node, *(self._members & set().union(*reached.values()))}
        pairs = {(min(a, b), max(a, b)) for a in reached for b in alive.difference(reached[a], (a,))}
        self._missing_links = {pair: self._missing_links.get(pair, now_ms) for pair in sorted(pairs)}

    def make_report_due(self, node: int) -> None:
        """Let the next report to a peer be due at once: for instance, because its link is new."""
        self._last_sent_reports.pop(node, None)

    # -- reports ---------------------------------------------------------------------------------------

    def due_reports(self, now_ms: int, addressed: Container[int]) -> list[tuple[int, HealthReport]]:
        """The reports to send now, by peer: those that are periodic, and those whose content has changed.

        Peers in `addressed` get an envelope now anyway. Their reports go early, and save an envelope later.
        """
        due = []
        shortages = tuple(self._direct_shortages())
        for node, peer in self.peers.items():
            report = HealthReport(
                peer.clock_ms, self.contacts, self.health, shortages, self.write_ms, self.pause_ms
            )
            sent_ms, sent = self._last_sent_reports.get(node, (0, None))
            period_ms = self.report_period_ms // 2 if node in addressed else self.report_period_ms
            if sent is None or now_ms - sent_ms >= period_ms or sent[1:4] != report[1:4]:
                self._last_sent_reports[node] = (now_ms, report)
                due.append((node, report))
        return due

    def report_due_ms(self) -> int:
        """When the next periodic report is due. Call this after `due_reports`."""
        return (
            min([self._last_sent_reports[node][0] for node in self.peers], default=NEVER_MS)
            + self.report_period_ms
        )

    def healthy_until_ms(self) -> int:
        """When a contact may lapse. 0 unless all nodes are well and reach each other."""
        if self.health != _HEALTHY or self._missing_links or len(self._reports) < len(self.peers):
            return 0
        until_ms = NEVER_MS
        for node, report in self._reports.items():
            if report.health != _HEALTHY or report.write_ms:
                return 0
            until_ms = min(until_ms, self.peers[node].contact_ms + self.grace_ms // CONTACT_TIMEOUT_DIVISOR)
        return until_ms

    def _direct_shortages(self) -> list[tuple[int, Health]]:
        return [
            (node, report.health & Health.SHORTAGE)
            for node, report in self._reports.items()
            if report.health is not _HEALTHY and report.health & Health.SHORTAGE
        ]

    # -- what follows from them ------------------------------------------------------------------------

    def reports_health(self, node: int, health: Health) -> bool:
        """Whether this node, or a peer that it is in contact with, reports this health."""
        if node == self.node:
            return health in self.health
        report = self._reports.get(node)
        return report is not None and health in report.health

    def usual_ms(self, voters: tuple[int, ...], now_ms: int) -> int | None:
        """The delay within which a majority of these nodes works without this one; None: none could take over.

        That is so if too few are heard, or if all of those are stalled: they are quick only for lack of clients.
        It goes by their last reports, because a starved node is too slow to stay in contact.
        """
        reports = [
            peer.report
            for node, peer in self.peers.items()
            if node in voters and peer.report is not None
            if not peer.ended and now_ms - peer.heard_ms <= self.grace_ms
        ]
        if len(reports) * 2 <= len(voters) or all(Health.STALLED in report.health for report in reports):
            return None
        return sorted([max(report.write_ms, report.pause_ms) for report in reports])[len(voters) // 2]

    def backlog_ms(self, now_ms: int) -> int:
        """How old the envelopes of a peer are at most when this node reads them.

        The peer's clock tells, unless it is wrong. The round trip is a bound that needs only the own clock.
        """
        ages = [
            peer.heard_ms - max(peer.clock_ms, peer.contact_ms)
            for peer in self.peers.values()
            if peer.report is not None and now_ms - peer.heard_ms <= 2 * self.report_period_ms
        ]
        return max([0, *ages])

    @property
    def longest_write_ms(self) -> int:
        """Of the contacts."""
        return max([report.write_ms for report in self._reports.values()], default=0)

    def is_stuck(self, node: int) -> bool:
        """Whether this node, or a contact, makes no progress that a client or a quorum could wait for."""
        report = self._reports.get(node)
        write_ms = self.write_ms if node == self.node else report.write_ms if report is not None else 0
        return write_ms >= STUCK_GRACE_PERIODS * self.grace_ms or self.reports_health(node, Health.STALLED)

    def shortages(self) -> dict[int, Health]:
        """The other active members that are low on disk or memory, ascending.

        A contact relays those behind a broken link. A late peer counts, because the load that starves it would also
        fill it. Nodes that join or leave do not count: the cluster does without them.
        """
        shortages = {
            node: shortage
            for report in self._reports.values()
            for node, shortage in report.shortages
            if node != self.node and node not in self.contacts
        }
        peers = self.peers
        for node in self._late_peers:
            report = peers[node].report if node in peers else None
            if report is not None and report.health & Health.SHORTAGE:
                shortages.setdefault(node, report.health & Health.SHORTAGE)
        shortages.update(self._direct_shortages())
        return {
            node: each for node, each in sorted(shortages.items()) if node in peers and peers[node].is_active
        }

    def find_relay_to(self, node: int) -> int:
        """A contact that is in contact with a node; 0: there is none, so nobody vouches that the node is alive."""
        return next((other for other, contact in self._reports.items() if node in contact.contacts), 0)

    def has_majority(self, voters: tuple[int, ...]) -> bool:
        """Whether this node and its contacts are a majority of these nodes."""
        return sum([voter == self.node or voter in self.contacts for voter in voters]) * 2 > len(voters)

    def last_majority_ms(self, voters: tuple[int, ...], now_ms: int) -> int:
        """When this node last was in contact with a majority of these nodes; 0: never."""
        contact_ms = {node: peer.contact_ms for node, peer in self.peers.items()} | {self.node: now_ms}
        times = sorted([contact_ms.get(voter, 0) for voter in voters], reverse=True)
        return times[len(times) // 2]

    def broken_link_count(self, node: int) -> int:
        """How many nodes that are alive a node does not reach."""
        return sum([node in pair for pair in self.broken])

    def suspected_ms(self, node: int) -> int:
        """When a link between this node and another one that is alive was last missing; 0: never."""
        return self._suspected_ms.get(node, 0)

    def can_spare_this_node(self, voters: tuple[int, ...]) -> bool:
        """Whether these voters have a quorum without this node, and without any other that is degraded."""
        if not self.has_majority(voters):
            return self._reports_show_quorum(voters)
        degraded = [node for node in voters if self.reports_health(node, Health.DEGRADED)]
        return self.has_quorum(voters, (self.node, *degraded))

    def _reports_show_quorum(self, voters: tuple[int, ...]) -> bool:
        """By the last reports of the peers, because a starved node is too slow to stay in contact."""
        contacts = {
            node: report.contacts
            for node, peer in self.peers.items()
            if node in voters and peer.up and (report := peer.report) is not None
            if not report.health & (Health.DEGRADED | Health.RECOVERING)
            if report.write_ms < STUCK_GRACE_PERIODS * self.grace_ms
        }
        return any(
            (1 + sum([leader in contacts.get(other, ()) for other in others])) * 2 > len(voters)
            for leader, others in contacts.items()
        )

    def has_quorum(self, voters: tuple[int, ...], without: Container[int] = ()) -> bool:
        """Whether one of these voters could lead them now, if the nodes `without` failed.

        A node that is recovering or stuck does not count.
        """
        able = [
            v
            for v in voters
            if v in self._alive_nodes and v not in without
            if not self.reports_health(v, Health.RECOVERING) and not self.is_stuck(v)
        ]
        return any(
            sum([(min(leader, other), max(leader, other)) not in self._missing_links for other in able]) * 2
            > len(voters)
            for leader in able
        )
