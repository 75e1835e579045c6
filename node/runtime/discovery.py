"""Discovery: how a node with an empty store finds its cluster.

It inquires at its peers and seeds, and asks one that has a cluster for admission. Otherwise it queries its peers as a
founder. Their replies show whether the cluster is new, or this node has lost its disk.

This module does the IO; cluster/membership/bootstrap.py decides on a bootstrap.
"""

import asyncio
import contextlib
import time
import uuid
from collections.abc import AsyncIterator, Callable, Collection
from dataclasses import dataclass, replace

from cluster.membership.bootstrap import NO_STORE, BootstrapRecord, DiscoveryReply, choose_cluster
from cluster.membership.founder_election import Ballot, FounderElection
from cluster.replication.version import OLDER_RELEASE_TEXT
from cluster.roster import Profile
from cluster.transport.discovery import Discovery
from cluster.transport.hello import ANY_NODE_ID, LocalIdentity, TransportError
from cluster.transport.join import JoinReply
from cluster.transport.seeds import NO_ADDRESS_TEXT, NO_ANSWER_TEXT, Answers, Seed, Seeds
from node.config.addresses import Address, parse_address
from node.config.settings import Config
from node.runtime.address_book import advertised_address, is_loopback, source_ip
from node.runtime.local_roster import LocalRoster
from node.storage.data_directory import DirectoryHistory
from node.storage.errors import OutdatedStore

RETRY_S = 0.3
CLOSE_GRACE_S = 1.0
"""For the answer to a promotion, which is on its way to another node when the discovery of a standby ends."""
LOGGED_SEEDS_MAX = 8
"""Seeds that one line of the log names."""
BALLOT_QUESTION = b"view"
FORMATION_MISMATCH_PREFIX = "refuses this node: it is of cluster"
"""How every release begins to say that peers, shards or replicas differ."""

Replies = dict[int, DiscoveryReply | str]


@dataclass(slots=True, frozen=True)
class DiscoveryResult:
    """Args:
    replies: of the members, which may remember a boot and a mark that this node must continue above.
    is_complete: all members were queried.
    address: under which the node was admitted, if it was.
    """

    record: BootstrapRecord
    replies: list[DiscoveryReply]
    address: Address | None = None
    is_complete: bool = False


class Discoverer:
    """One run of discovery. It leaves the node's id and roster in `local`.

    Args:
        store: identity of the empty store.
        set_reason: receives what the node waits for.
        history: what the data directory shows of earlier memberships.
        is_restored: the node has a backup to bootstrap from. That replaces a cluster, so its members do not count.

    Attributes:
        silent_peers: the names of those that did not answer the last `find_running_cluster`.
    """

    def __init__(
        self,
        config: Config,
        identity: LocalIdentity,
        local: LocalRoster,
        *,
        store: str,
        set_reason: Callable[[str], None],
        history: DirectoryHistory,
        is_restored: bool = False,
    ) -> None:
        self._callers: dict[Address, None] = {}  # where the members that have called this node may be
        self._election: FounderElection[Address] | None = None
        if not is_restored:
            identity = replace(identity, on_member_call=self._note_caller)
        if config.formation.electors and identity.answer is None:
            self._election = FounderElection(store, config.formation.electors)
            identity = replace(identity, answer=self._tell_view)
        self._is_restored = is_restored
        self._quiet_until_s = 0.0
        self._config = config
        self._identity = identity
        self._local = local
        self._store = store
        self._set_reason = set_reason
        self._directory_history = history
        self._peers = local.peers if local.node else {}
        self._names = {node: local.name_of(node) for node in self._peers}
        self._discovery = Discovery(identity, self._peers)
        self._seeds = Seeds(identity)
        self.silent_peers: list[str] = []

    async def find(self, stop: asyncio.Event) -> DiscoveryResult | None:
        """None: the node was stopped first. Raises TransportError if the cluster's port cannot be bound."""
        try:
            is_listening = await self._listen()
            if is_listening and not self._peers and not self._is_restored:
                self._quiet_until_s = time.monotonic() + self._config.bootstrap_wait_ms / 1000
            while not stop.is_set():
                outcome = await self._try_round(await self._inquire())
                if isinstance(outcome, DiscoveryResult):
                    return outcome
                self._set_reason(outcome)
                await pause(stop, RETRY_S)
        finally:
            await self._discovery.close()
        return None

    @contextlib.asynccontextmanager
    async def listening(self) -> AsyncIterator[None]:
        """For `find_running_cluster`. Raises TransportError."""
        try:
            await self._listen()
            yield
        finally:
            await self._discovery.close(CLOSE_GRACE_S)

    async def _listen(self) -> bool:
        """False for a single node that does without its port. Raises TransportError for any other."""
        if not self._config.cluster_secret:
            return False
        try:
            await self._discovery.listen(*self._config.cluster)
        except TransportError:
            if self._peers or self._config.seeds:
                raise
            return False
        return True

    def _note_caller(self, ip: str, address: str) -> None:
        """Its name may not resolve here. One that tells no address probably has the port of this node."""
        port = self._config.cluster.port
        with contextlib.suppress(ValueError):
            announced = parse_address(address)
            self._callers[announced], port = None, announced.port
        self._callers[Address(ip, port)] = None

    async def _tell_view(self, _question: bytes) -> bytes:
        assert self._election is not None
        return self._election.view

    async def find_running_cluster(self, left: Collection[str]) -> DiscoveryResult | str | None:
        """One round of a node that bootstraps nothing, and shuns the clusters with the ids `left`.

        None: no node has another cluster. A text says why this node has not joined the one that there is.
        """
        answers = await self._inquire()
        heard = {(seed.host, seed.port) for seed, reply in answers.items() if isinstance(reply, JoinReply)}
        others = [peer for peer in self._config.peers if peer.name != self._config.name]
        self.silent_peers = [peer.name for peer in others if tuple(peer.address) not in heard]
        kept = {
            seed: reply
            for seed, reply in answers.items()
            if not (isinstance(reply, JoinReply) and reply.cluster in left)
        }
        if not (members := self._members_among(kept)):
            return None
        # A founder's query could get the record of a cluster that it has left.
        return await (self._join(members) if left else self._try_round(answers))

    async def _try_round(self, answers: Answers) -> DiscoveryResult | str:
        """One round. Returns what the node waits for, unless it has a cluster now."""
        local = self._local
        members = self._members_among(answers)
        # A cluster with other founders, such as a restored one, would reject a founder's query.
        formations = {reply.roster.formation for reply in members.values() if reply.roster is not None}
        if formations - {local.roster.formation} or any(
            reply.discovery.revision for reply in members.values()
        ):
            return await self._join(members)
        replies = await self._discovery.query()
        received = [reply for reply in replies.values() if isinstance(reply, DiscoveryReply)]
        record = self._decide_bootstrap(replies)
        is_existing = any(reply.record is not None for reply in received)
        if members and (record is None or not is_existing):
            return await self._join(members)
        # After a change of the roster, the place of a name in `peers` may no longer be its id.
        if record is None or any(reply.revision > local.roster.revision for reply in received):
            return self._waiting_reason(replies, answers)
        if not is_existing and (reason := self._reason_not_to_bootstrap(answers)):
            return reason
        local.enter(record.cluster, local.node, local.roster)
        return DiscoveryResult(record, received, is_complete=True)

    def _reason_not_to_bootstrap(self, answers: Answers) -> str:
        """For a node whose peers are all blank. Empty if there is none."""
        if self._callers:
            callers = ", ".join(map(str, list(self._callers)[:LOGGED_SEEDS_MAX]))
            return (
                f"bootstraps no cluster, because the members of one have called it (from {callers}): "
                "if it cannot reach them there, give it their addresses in seeds"
            )
        if self._election is not None and not self._election.count(_ballots_in(answers)):
            return (
                f"waits for {self._config.formation.electors} nodes to agree on the one that bootstraps the cluster "
                f"({describe_answers(answers)}): if DNS is to name fewer, say so in "
                "cluster_formation.target_cluster_size_hint; if an address is gone for good, restart this node"
            )
        if doubtful := self._inconclusive_answers(answers):
            return f"bootstraps no cluster while a seed may have one: {describe_answers(doubtful)}"
        if time.monotonic() < self._quiet_until_s:
            return "listens for the members of a former cluster before it bootstraps a new one"
        return ""

    def _decide_bootstrap(self, replies: Replies) -> BootstrapRecord | None:
        received = {
            node: each if isinstance(each, DiscoveryReply) else None for node, each in replies.items()
        }
        return choose_cluster(
            self._local.node,
            self._store,
            received,
            lambda: str(uuid.uuid4()),
            self._directory_history.member_of,
        )

    async def _inquire(self) -> Answers:
        config, local = self._config, self._local
        # Its own entry in `peers` matters only to tell this node from others among the addresses of a seed.
        peers = [peer.address for peer in config.peers if peer.name != config.name or config.seeds]
        addresses = [*peers, *local.peers.values(), *config.seeds, *self._callers]
        if self._election is None:
            return await self._seeds.inquire(addresses)
        return await self._seeds.inquire([*addresses, *self._election.candidates], BALLOT_QUESTION)

    def _members_among(self, answers: Answers) -> dict[Seed, JoinReply]:
        """The seeds of a cluster that this node may join, those with the newest roster first."""
        wanted = self._directory_history.member_of
        members = [
            (seed, reply)
            for seed, reply in answers.items()
            if isinstance(reply, JoinReply) and reply.cluster and wanted in (None, "", reply.cluster)
        ]
        return dict(sorted(members, key=lambda each: -each[1].discovery.revision))

    async def _join(self, members: dict[Seed, JoinReply]) -> DiscoveryResult | str:
        if len({reply.cluster for reply in members.values()}) > 1:
            found = ", ".join(
                str(seed) for seed in {r.cluster: s for s, r in sorted(members.items())}.values()
            )
            return f"cannot join: {found} belong to different clusters of one name: correct seeds or peers"
        local, newest = self._local, next(iter(members.values()))
        assert newest.discovery.record is not None and newest.roster is not None
        if local.has_id and local.cluster == newest.cluster:
            local.learn(dict(members))
            # Any other former member needs admission too: another node may have taken over its name and its id.
            if local.is_removed:
                return DiscoveryResult(newest.discovery.record, [])
        refusals: Answers = {}
        for seed in members:
            address = await advertised_address(self._config, [seed.ip])
            if is_loopback(address.host) and not is_loopback(seed.ip) and source_ip(seed.ip) != seed.ip:
                return f"cannot join: {seed} could not reach it at {address}: correct the setting cluster or advertise"
            profile = own_profile(self._config, address, self._store)
            reply = await self._seeds.request_admission(seed, profile, newest.cluster)
            if isinstance(reply, JoinReply) and reply.roster is not None:
                local.enter(reply.cluster, reply.admitted, reply.roster)
                local.learn(dict(members))
                return DiscoveryResult(newest.discovery.record, [reply.discovery], address)
            refusals[seed] = reply
        return f"cannot join: {describe_answers(refusals)}"

    def _inconclusive_answers(self, answers: Answers) -> Answers:
        """The seeds, apart from the peers, that may have the data of a cluster. A name that DNS denies has none."""
        peers = {tuple(peer.address) for peer in self._config.peers}
        cleared = {
            (seed.ip, seed.port)
            for seed, reply in answers.items()
            if (seed.host, seed.port) in peers
            or (isinstance(reply, JoinReply) and reply.discovery.store != NO_STORE)
        }
        return {
            seed: reply
            for seed, reply in answers.items()
            if (seed.host, seed.port) not in peers
            and ((seed.ip, seed.port) not in cleared if seed.ip else reply != NO_ADDRESS_TEXT)
        }

    def _waiting_reason(self, replies: Replies, answers: Answers) -> str:
        silent, former, foreign = [], [], []
        for node, reply in replies.items():
            name = self._names[node]
            if isinstance(reply, str):
                silent.append(f"{name} {reply}")
            elif reply.record is not None:
                foreign.append(f"{name} belongs to another cluster of the same name")
            elif reply.store == NO_STORE:
                former.append(f"{name} has been a member of a cluster and has lost its store")
        if self._directory_history.member_of is not None:
            others = (
                "; ".join(silent + foreign + former) or describe_answers(answers) or "no other node has them"
            )
            return (
                "has been a member of a cluster, bootstraps no new one, "
                f"and waits for a node with its data ({others}): {self._directory_history.advice}"
            )
        if self._identity.node == ANY_NODE_ID:
            hint = "; a seed needs a cluster_secret, and listens at the address in its setting cluster"
            is_silent = all(answer == NO_ANSWER_TEXT for answer in answers.values())
            return (
                f"waits for a seed that has a cluster: {describe_answers(answers)}{hint if is_silent else ''}"
            )
        older: Answers = {seed: answer for seed, answer in answers.items() if answer == OLDER_RELEASE_TEXT}
        if older and any(str(reply).startswith(FORMATION_MISMATCH_PREFIX) for reply in replies.values()):
            return f"cannot join: {describe_answers(older)}; or correct the settings: {silent[0]}"
        if silent:
            is_mismatch = any(str(each).startswith(FORMATION_MISMATCH_PREFIX) for each in replies.values())
            hint = (
                "; give all nodes the same list of nodes, and the same shards and replicas"
                if is_mismatch
                else ""
            )
            return f"waits for all nodes, to bootstrap the cluster or to join it: {'; '.join(silent + former)}{hint}"
        if former:
            return f"bootstraps no new cluster: {'; '.join(former)}; the log of that node says what to do"
        return f"waits for {self._local.name_of(1)} to bootstrap the cluster"


def _ballots_in(answers: Answers) -> dict[Address, Ballot | None]:
    """By IP address. A name that DNS denies has none."""
    return {
        Address(seed.ip, seed.port): None
        if isinstance(reply, str)
        else Ballot(reply.discovery.store, reply.answer)
        for seed, reply in answers.items()
        if reply != NO_ADDRESS_TEXT
    }


def own_profile(config: Config, address: Address, store: str) -> Profile:
    return Profile(config.name, str(address), config.host_label, config.zone, store)


def describe_answers(answers: Answers) -> str:
    """One clause for each kind of answer, with the seeds that gave it."""
    seeds: dict[str, list[str]] = {}
    for seed in sorted(answers):
        seeds.setdefault(_describe_answer(answers[seed]), []).append(str(seed))
    return "; ".join(
        f"{'each of ' if len(names) > 1 else ''}{', '.join(names[:LOGGED_SEEDS_MAX])}"
        f"{' ...' if len(names) > LOGGED_SEEDS_MAX else ''} {text}"
        for text, names in seeds.items()
    )


def _describe_answer(answer: JoinReply | str) -> str:
    if isinstance(answer, str):
        return answer
    if answer.cluster:
        return "belongs to another cluster of the same name"
    if answer.discovery.store == NO_STORE:
        return "has been a member of a cluster and has lost its store"
    return "has no cluster yet"


async def pause(stop: asyncio.Event, time_s: float) -> None:
    """Wait for some time, or until the node is stopped."""
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(stop.wait(), time_s)


def stale_store_error(peer: str) -> OutdatedStore:
    return OutdatedStore(f"the data of this node are older than what it has acknowledged to {peer}")
