"""How the work of one pass of the event loop comes together, from one group up to the whole node.

    Ready    what Raft wants of one group: write, send, apply (cluster/raft/ready.py)
      |      `Group.collect` applies what was committed
    GroupOutput  what the group wants: its write, its messages, and the effects of what it applied
      |      `Host.collect` puts the outputs of all groups together
    Turn     what the node wants: one write for the disk, one envelope for each peer
      |      `NodeCore.flush` gives the effects to the sessions, and adds what they want done with client sockets
    the shells carry it out (cluster/driver.py)

Applied entries often lead to new commands at once. These commands should not wait for the next turn. So `Host.collect`
goes through its groups twice, and `NodeCore.flush` calls it again for what the sessions have submitted in between.
"""

from dataclasses import dataclass, field
from typing import Any

from cluster.interfaces import GroupWrite
from cluster.raft.rpc import RaftMessage
from cluster.replication.checksums import ChecksumReport, Divergence
from cluster.replication.envelope import Batch, Envelope, Expect, RelayRequest
from cluster.roster import Roster


@dataclass(slots=True)
class GroupOutput:
    write: GroupWrite | None = None
    ready_number: int = 0  # 0: nothing in the Ready waits for the disk
    messages: list[RaftMessage] = field(default_factory=list)
    messages_after_persist: list[RaftMessage] = field(default_factory=list)
    batches: list[tuple[int, Batch]] = field(default_factory=list)  # (leader, batch)
    expects: list[tuple[int, Expect]] = field(default_factory=list)
    effects: list[Any] = field(default_factory=list)
    passed: list[int] = field(default_factory=list)  # request ids of barriers
    snapshots_wanted: list[int] = field(default_factory=list)
    checksums: list[ChecksumReport] = field(default_factory=list)
    requests: list[tuple[int, RelayRequest]] = field(default_factory=list)  # of a gateway, by leader
    reset: bool = False
    # The replica serves this node's sessions from now on, in place of a gateway.
    has_replaced_gateway: bool = False
    goes_on: bool = False  # the group has more to do, once all this is carried out

    def ensure_write(self, group: int) -> GroupWrite:
        if self.write is None:
            self.write = GroupWrite(group)
        return self.write


@dataclass(slots=True)
class Turn:
    """What a node has to do now. `NodeCore.flush` empties the lists that it has carried out itself.

    Args:
        number: rises by one with each turn.
        writes: one transaction. Call `Host.persisted(number)` when it is durable, but not if there are no writes.
        envelopes: to send now, at most one a peer.
        effects: (group, its effects in order), for the sessions of this node.
        passed: request ids of barriers that this replica has reached.
        reset_groups: groups in which this node's epoch has ended. Sessions with state there have lost it.
        lost: transient groups of other nodes whose queues have ended. Commands for them are not answered.
        unreachable: transient groups of other nodes that may still have their queues. Commands for them were given up.
        has_lease_update: the metadata lease has become valid, or more changes of the metadata are settled.
        outputs: what the sessions want done with the sockets of clients.
        expired_sessions: (group, node, reason) of each process that this node, as the group's leader, declared dead.
        divergences: replicas that turned out to differ.
        resync: why this node must give up its store and resync now. Empty: it need not.
        later_boot: the cluster knows an earlier process of this node by this boot epoch, which is higher than that of
            this one. So it takes nothing from this process, and another must begin above it. 0: it knows none.
        roster: this node has adopted a newer roster: store it, and link to its members and to no others.
        awaits_commit: a group that this node leads has entries without a majority. See `Host.broadcast_if_stalled`.
            The core also sets it if it needs that call for a short wait of its own.
        more: there is more to do, and nothing to wait for.
    """

    number: int
    writes: list[GroupWrite] = field(default_factory=list)
    envelopes: dict[int, Envelope] = field(default_factory=dict)
    effects: list[tuple[int, list[Any]]] = field(default_factory=list)
    passed: list[int] = field(default_factory=list)
    reset_groups: list[int] = field(default_factory=list)
    lost: list[int] = field(default_factory=list)
    unreachable: list[int] = field(default_factory=list)
    expired_sessions: list[tuple[int, int, str]] = field(default_factory=list)
    divergences: list[Divergence] = field(default_factory=list)
    resync: str = ""
    later_boot: int = 0
    roster: Roster | None = None
    outputs: list[Any] = field(default_factory=list)
    has_lease_update: bool = False
    awaits_commit: bool = False
    more: bool = False
