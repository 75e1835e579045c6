"""A node's place in its cluster as its data directory keeps it: its id and the newest roster."""

import logging
import threading
from collections.abc import Iterator
from pathlib import Path

from cluster.membership.placement import first_roster
from cluster.roster import Profile, Roster
from cluster.transport.hello import ANY_NODE_ID
from cluster.transport.join import JoinReply
from cluster.transport.seeds import Answers
from node.config.addresses import Address
from node.config.settings import Config
from node.fatal_errors import describe
from node.runtime.address_book import AddressBook, route_hint_hosts
from node.storage.data_directory import IDENTITY_FILE, DataDirectory, StartupError
from node.storage.quarantine import protect_from_deletion
from node.storage.roster_file import ROSTER_FILE, StoredRoster, read_roster, write_roster

logger = logging.getLogger(__name__)


class LocalRoster:
    """Attributes:
    node: the id. Until the node `has_id`, it is the one that it would get as a founder, or `ANY_NODE_ID`.
    roster: until then, that of the cluster which its settings describe.
    cluster: identity of the cluster; empty if it is not known.
    """

    def __init__(self, config: Config, directory: DataDirectory) -> None:
        self._config = config
        self._data_directory: Path = directory.path
        self._identity = identity = directory.identity
        self.addresses = AddressBook(config)
        self.cluster = identity.cluster_id
        is_founder = identity.store_name in identity.nodes
        self.has_id = is_founder and bool(identity.cluster_id)
        is_numbered = is_founder and (directory.has_identity or config.may_bootstrap)
        self.node = identity.nodes.index(identity.store_name) + 1 if is_numbered else ANY_NODE_ID
        self.roster = self._first_roster({})
        self._stored: StoredRoster | None = None
        self._last_save_error = ""
        self._save_lock = threading.Lock()

    def recall(self, cluster: str, node: int) -> None:
        """Take up the membership of a former process. `node` is the id in the store, or 0 if that has none."""
        self.cluster = cluster
        stored = read_roster(self._data_directory)
        if stored is not None and stored.cluster == cluster:
            self._stored, self.has_id = stored, True
            self.node, self.roster = stored.node, stored.roster
        if node:
            self.node, self.has_id = node, True
        if self.roster.revision == 0 and self._stored is not None:
            known = {member.name: member.profile.address for member in self.roster.members.values()}
            if list(known) == self._identity.nodes:
                self.roster = self._first_roster(known)

    def enter(self, cluster: str, node: int, roster: Roster) -> None:
        self.cluster, self.node, self.roster, self.has_id = cluster, node, roster, True

    def give_up_id(self) -> None:
        self.node, self.has_id = ANY_NODE_ID, False

    @property
    def is_removed(self) -> bool:
        return self.has_id and self.roster.has_removed(self.node)

    @property
    def peers(self) -> dict[int, Address]:
        return self.addresses.peers(self.roster, self.node) if self.node or self.cluster else {}

    @property
    def hosts(self) -> list[str]:
        """Of this node in the roster, then of the others, then of the seeds."""
        own = self.roster.members.get(self.node)
        listed = [own.profile.address.rpartition(":")[0].strip("[]")] if own and own.profile.store else []
        listed += [address.host for address in self.peers.values()]
        return route_hint_hosts(self.roster, listed) + [seed.host for seed in self._config.seeds]

    def name_of(self, node: int) -> str:
        member = self.roster.members.get(node)
        return member.name if member is not None else f"#{node}"

    def adopt(self, roster: Roster) -> None:
        if roster.revision > self.roster.revision:
            self.roster = roster

    def announce(self, node: int, address: str) -> None:
        self.addresses.announce(self.roster, node, address)

    def learn(self, answers: Answers) -> bool:
        """Take roster and addresses from the seeds that belong to this cluster. Returns whether there was one."""
        replies = [each for each in answers.values() if isinstance(each, JoinReply)]
        replies = [reply for reply in replies if reply.cluster and reply.cluster == self.cluster]
        for reply in replies:
            assert reply.roster is not None
            self.adopt(reply.roster)
        for reply in replies:
            self.announce(reply.node, reply.address)
        return bool(replies)

    @property
    def is_saved(self) -> bool:
        return self._stored == (self.cluster, self.node, self.roster)

    @property
    def saved_generation(self) -> int:
        return self._stored.roster.generation if self._stored is not None else 0

    def save(self) -> None:
        """Write the file, from any thread. A failure is logged once: the metadata has the roster too."""
        with self._save_lock:
            self._save()

    def _save(self) -> None:
        stored = StoredRoster(self.cluster, self.node, self.roster)
        try:
            if stored.roster.generation > self.saved_generation:
                protect_from_deletion(self._data_directory / "store")
            write_roster(self._data_directory, stored)
        except OSError as error:
            if describe(error) != self._last_save_error:
                logger.warning(
                    "the roster is not stored in %s for now: %s", self._data_directory, describe(error)
                )
            self._last_save_error = describe(error)
        else:
            self._stored, self._last_save_error = stored, ""

    def check(self) -> None:
        """Raises StartupError if the roster is only a guess from the settings, or another member has this name."""
        if self.node not in self.roster.members and not self._identity.cluster_id:
            raise StartupError(
                f"data directory {self._data_directory} has lost {IDENTITY_FILE} and "
                f"{ROSTER_FILE}: set seeds to a running member"
            )
        namesake = self.roster.named(self._config.name)
        if namesake is not None and namesake.id != self.node and self.node in self.roster.members:
            raise StartupError(
                f"data directory {self._data_directory} belongs to node "
                f"{self.name_of(self.node)!r}, and another member has "
                f"the name {self._config.name!r}: correct the setting data or name"
            )

    def notes(self) -> Iterator[str]:
        """A line for the log about each setting that says something else than the roster."""
        config, roster = self._config, self.roster
        given = config.model_fields_set
        if "shards" in given and config.shards != roster.formation.shards:
            yield f"shards = {config.shards} has no effect: this cluster has {roster.formation.shards}"
        if "replicas" in given and config.replicas != roster.replicas:
            yield (
                f"replicas = {config.replicas} has no effect: this cluster has {roster.replicas}, "
                "and `warren replicas` changes that"
            )
        if strangers := [p.name for p in config.peers if p.name != config.name and not roster.named(p.name)]:
            yield f"peers names {', '.join(strangers)}, but a node is a member only once it has started and joined"
        if not roster.is_one_node and len(config.peers) <= 1 and not config.seeds:
            yield (
                "this member has neither seeds nor peers: set seeds, "
                "or it would bootstrap a cluster of its own if it lost its data directory"
            )
        if unknown := [m.name for m in roster.members.values() if m.id not in (self.node, *self.peers)]:
            yield f"no address is known of {', '.join(unknown)}: add them to peers"

    def _first_roster(self, addresses: dict[str, str]) -> Roster:
        identity = self._identity
        addresses = addresses | {each.name: str(each.address) for each in self._config.members}
        founders = [Profile(name, addresses.get(name, "")) for name in identity.nodes]
        return first_roster(founders, shards=identity.shards, replicas=identity.replicas)
