"""The state of one member of one Raft group, on which the rules of all roles work, and its changes of role."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from cluster.cluster_time import Clock, LogTime
from cluster.interfaces import LogView
from cluster.raft.log import RaftLog
from cluster.raft.progress import Progress
from cluster.raft.read_index import ReadRounds
from cluster.raft.ready import ROLE_TRANSITIONS, ReadState, Role, SoftState
from cluster.raft.rpc import (
    RaftMessage,
)
from cluster.types import Configuration, HardState, SnapshotMeta

CAUGHT_UP_LAG_MAX = 64
"""A member that lacks no more entries than this gets them quickly enough for a leadership transfer."""


@dataclass(slots=True, frozen=True)
class RaftOptions:
    """Settings of one member of one group.

    Args:
        group: decides who campaigns first after a leader's death.
        heartbeat_ticks: ticks from one heartbeat of a leader to the next.
        election_ticks: a follower without word from a leader campaigns after a random time, between once and twice
            this long.
            About ten heartbeats.
        message_bytes_max: data in one append. A larger entry is sent alone.
        inflight_max: appends to one peer that are not answered yet.
        inflight_bytes_max: data in the appends to one peer that are not answered yet. The last append may exceed it.
        uncommitted_bytes_max: data that this leader has proposed and not handed out for applying yet.
        applying_bytes_max: data handed out for applying and not reported as applied. The last entry may exceed it.
        reads_max: reads that wait for a round of heartbeats.
        first_tick: the node's ticks so far, so that the heartbeats of all its groups leave together.
    """

    id: int
    group: int
    heartbeat_ticks: int = 2
    election_ticks: int = 20
    message_bytes_max: int = 1 << 20
    inflight_max: int = 256
    inflight_bytes_max: int = 16 << 20
    uncommitted_bytes_max: int = 64 << 20
    applying_bytes_max: int = 4 << 20
    reads_max: int = 4096
    first_tick: int = 0


@dataclass(slots=True)
class Leadership:
    """What a leader knows, for one term.

    Args:
        term_start: index of this leader's first entry, the no-op. Only entries from here on are committed by counting
            (Raft 5.4.2).
        pending_change_index: no new membership change is accepted until this index is applied.
        offered: the highest index that a follower may have committed by itself.
        uncommitted_bytes: data of this leader's entries that were not handed out for applying yet.
        appended_bytes: data of all entries that this leader was asked to append.
        moved_ms: when the commit index last rose, or when an entry came while all others were committed.
        has_unsent_round: such an entry is not sent yet. If a peer's batch has brought it, the clock was still that of
            the last turn, so its broadcast sets `moved_ms` again.
        unreadable_until_ms: until then this leader counts as one that cannot read an entry of a snapshot; see
            damaged_entries.py.
        transferee: the member that is to lead next, 0 if none.
    """

    term_start: int
    pending_change_index: int
    progress: dict[int, Progress] = field(default_factory=dict)
    peers: list[Progress] = field(default_factory=list)  # the values of `progress`, by ascending id
    reads: ReadRounds = field(default_factory=ReadRounds)
    offered: int = 0
    uncommitted_bytes: int = 0
    appended_bytes: int = 0
    moved_ms: int = 0
    has_unsent_round: bool = False
    unreadable_until_ms: int = 0
    transferee: int = 0
    transfer_elapsed: int = 0
    wants_broadcast: bool = True


class RaftState:
    """One member of one group.

    Args:
        log: the stored log. All that it holds now is durable.
        draw: draw(low, high) returns an int in low..high, both included, as random.Random.randint does.
        applied: index to which the state machine was restored. Like the configuration, it is that of the snapshot.
        clock: the time. The caller advances it, and all groups of a node share it.
    """

    __slots__ = (
        "admits",
        "applying",
        "applying_bytes",
        "awaits_winner_until",
        "campaign_in_ticks",
        "clock",
        "commit_offer",
        "configuration",
        "draw",
        "election_elapsed",
        "election_timeout",
        "has_next_batch",
        "id",
        "is_lazy",
        "is_leader",
        "is_transfer",
        "leader",
        "leadership",
        "log",
        "messages",
        "messages_after_persist",
        "no_campaign_until",
        "number",
        "options",
        "own_configuration",
        "read_states",
        "recovered_number",
        "recovering",
        "role",
        "self_vote_number",
        "snapshots_wanted",
        "soft_state",
        "stored",
        "successor",
        "term",
        "ticks",
        "time",
        "voted_for",
        "votes",
    )  # fmt: skip

    def __init__(
        self,
        options: RaftOptions,
        log: LogView,
        draw: Callable[[int, int], int],
        applied: int,
        clock: Clock,
    ) -> None:
        self.stored, self.configuration = log.initial_state()
        self.options = options
        self.id = options.id
        self.draw = draw
        self.log = RaftLog(log, self.stored.commit, applied)
        self.clock = clock
        self.time = LogTime(clock)
        self.ticks = options.first_tick
        self.no_campaign_until = 0  # this member does not campaign before this tick; see damaged_entries.py
        self.awaits_winner_until = 0  # the tick until which the candidate that got its vote may need to win
        self.role, self.is_leader = Role.FOLLOWER, False
        self.term, self.voted_for = self.stored.term, self.stored.vote
        self.recovering = self.stored.recovering
        self.recovered_number = 0  # the Ready that stores the end of the recovery, until it is durable
        # See damaged_entries.py: a peer with its checkpoint, and the configuration that a hand-over has set aside.
        self.successor: tuple[int, SnapshotMeta] | None = None
        self.own_configuration: Configuration | None = None
        self.leader = 0
        self.leadership: Leadership | None = None
        self.votes: dict[int, bool] = {}
        self.commit_offer = 0  # of the leader of this term; this log matches up to there
        self.has_next_batch = False  # set from outside: the next commit here is followed by a proposal
        self.is_lazy = False  # set from outside: no client of this node waits for commits
        # Set from outside: whether this peer may get an append beyond `GUARANTEED_INFLIGHT_BYTES`.
        # If not, a broadcast follows later.
        self.admits: Callable[[int], bool] = lambda _: True
        self.is_transfer = False  # the old leader requested this campaign
        self.self_vote_number = 0  # number of the Ready that makes the own vote durable; 0: none yet
        self.campaign_in_ticks = 0  # ticks until a campaign after the leader's death; 0: none planned
        self.number = 0
        self.messages: list[RaftMessage] = []
        self.messages_after_persist: list[RaftMessage] = []
        self.read_states: list[ReadState] = []
        self.snapshots_wanted: list[int] = []
        self.applying: deque[tuple[int, int]] = deque()  # (last index, bytes) of what was handed out
        self.applying_bytes = 0
        self.soft_state = SoftState(0, self.term, Role.FOLLOWER)
        self.reset_election_timer()

    @property
    def commit(self) -> int:
        """Index up to which the group has committed, as far as this member knows."""
        return self.log.commit

    @property
    def applied(self) -> int:
        return self.log.applied

    @property
    def applied_configuration(self) -> Configuration:
        """As of the last applied entry. Only during a hand-over is `configuration` a later one."""
        return self.own_configuration or self.configuration

    @property
    def last_index(self) -> int:
        """Index of the last entry, durable or not."""
        return self.log.last_index

    @property
    def hard_state(self) -> HardState:
        return HardState(self.term, self.voted_for, self.log.commit, self.recovering)

    @property
    def awaits_commit(self) -> bool:
        """Whether this member leads, and has entries that lack a majority."""
        return self.leadership is not None and self.log.commit < self.log.last_index

    @property
    def is_idle(self) -> bool:
        """Whether this member knows no leader, does not campaign, and has not just voted for another."""
        return self.role is Role.FOLLOWER and self.leader == 0 and self.ticks >= self.awaits_winner_until

    @property
    def progress(self) -> dict[int, Progress]:
        """What this leader knows of each peer, by node id. Empty if this member does not lead."""
        return self.leadership.progress if self.leadership is not None else {}

    def is_peer_caught_up(self, peer: int) -> bool:
        """Whether a peer has acknowledged an entry of this term and is close to the end of the log."""
        lead = self.leadership
        match_index = self.progress[peer].match_index if lead is not None and not lead.transferee else -1
        return lead is not None and match_index >= max(lead.term_start, self.last_index - CAUGHT_UP_LAG_MAX)

    @property
    def is_reconfiguring(self) -> bool:
        """Whether this leader has a membership change in flight. A transferee cannot win until it has applied that."""
        lead = self.leadership
        return lead is not None and (
            lead.pending_change_index > self.log.applied or bool(self.configuration.outgoing)
        )

    @property
    def is_recovering_on_disk(self) -> bool:
        """Whether this member is recovering, or would be so again after a crash."""
        return self.recovering or self.recovered_number > 0

    @property
    def transferee(self) -> int:
        """The member that this leader is transferring leadership to, 0 if none."""
        return self.leadership.transferee if self.leadership is not None else 0

    def enter(self, role: Role, *, leader: int) -> None:
        """Change the role, and drop the state of the old one."""
        assert role in ROLE_TRANSITIONS[self.role], f"{self.role.name} cannot become {role.name}"
        self.role, self.is_leader, self.leader = role, role is Role.LEADER, leader
        self.leadership = None
        self.commit_offer = 0
        self.votes = {}

    def become_follower(self, term: int, leader: int) -> None:
        """Follow `leader` (0: not known) in `term`. The vote is forgotten only when the term rises."""
        assert term >= self.term, "terms never fall"
        if term > self.term:
            self.term, self.voted_for = term, 0
        self.enter(Role.FOLLOWER, leader=leader)
        self.configuration, self.own_configuration = self.applied_configuration, None
        self.snapshots_wanted = []
        self.reset_election_timer()

    def on_leader_message(self, leader: int) -> None:
        """A message of this term's leader arrived."""
        assert self.leader in (0, leader), f"two leaders in term {self.term}: {self.leader} and {leader}"
        self.leader = leader
        self.election_elapsed = 0
        self.campaign_in_ticks = 0

    def reset_election_timer(self) -> None:
        """Begin the election timeout again, with a new random length: then split votes do not repeat (Raft 5.2)."""
        ticks = self.options.election_ticks
        self.election_elapsed = 0
        self.election_timeout = self.draw(ticks, 2 * ticks - 1)
        self.campaign_in_ticks = 0
