"""The links that the metadata asks for. Every node follows them all, and searches only after a change."""

from collections import deque
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.parameter import Parameter, ParameterKey
from node.broker.metadata.records import LinkRecord
from node.links.kinds import KINDS
from node.links.notes import Notes, former_sources_in, memo_in
from node.links.spec import LinkKind, LinkParameter, LinkSpec
from node.links.uri import Uri

SEARCH_STEPS_MAX: Final = 2_000
"""Of all searches in one tick. A miss is one step."""
SEARCH_STEPS_PER_LINK: Final = 20


class LinkId(NamedTuple):
    vhost: str
    component: str
    parameter: str
    type: str
    name: str

    @property
    def type_and_name(self) -> str:
        return f"{self.type} {self.name}"

    def __str__(self) -> str:
        of = "" if self.name == self.parameter else f" of {self.parameter!r}"
        return f"{self.type} {self.name!r}{of} in vhost {self.vhost!r}"


class DesiredLink(NamedTuple):
    """A link that should exist. Without a `spec` it stands for its parameter, and `error` says what is wrong."""

    id: LinkId
    record: LinkRecord | None
    spec: LinkSpec | None
    uris: Sequence[Uri] = ()
    error: str = ""

    @property
    def is_paused(self) -> bool:
        return self.record is None or self.record.is_paused


Change = tuple[DesiredLink | None, DesiredLink | None]
"""A link before and after."""


@dataclass(slots=True, eq=False)
class _ParameterLinks:
    """`search` yields the steps that it has taken. `topology`: the version at which it began.

    `index`: the entry of the metadata by which `links` were found.
    """

    parameter: Parameter
    record: LinkRecord | None
    notes: Notes
    links: list[LinkId] = field(default_factory=list)
    search: Iterator[int] | None = None
    topology: Hashable = None
    index: int = 0


class Catalog:
    def __init__(self, metadata: MetadataMachine) -> None:
        self.links: dict[LinkId, DesiredLink] = {}
        self._metadata = metadata
        self._entries: dict[ParameterKey, _ParameterLinks] = {}
        self._searching_entries: deque[_ParameterLinks] = deque()
        self._changes: list[Change] = []
        self._parameters_version: Hashable = None
        self._topology_version: Hashable = None
        self._applied_index = 0

    def has_reached(self, index: int) -> bool:
        """Whether the changes that `step` has returned cover this entry of the metadata."""
        return index <= min(
            [self._applied_index, *[each.index for each in self._searching_entries if each.search]]
        )

    def step(self, applied: int) -> list[Change]:
        """Follow the metadata, which is applied up to this entry, for a bounded time."""
        self._applied_index = applied
        parameters_version = (self._metadata.parameters_version, self._metadata.links.note_change_count)
        if parameters_version != self._parameters_version:
            self._parameters_version = parameters_version
            self._read_parameters()
        if self._entries and (version := self._metadata.declarations_version) != self._topology_version:
            self._topology_version = version
            for entry in self._entries.values():
                self._follow_topology(entry)
        steps = 0
        while self._searching_entries and steps < SEARCH_STEPS_MAX:
            search = self._searching_entries[0].search
            if search is not None and (taken := next(search, 0)):
                steps += taken
            else:
                entry = self._searching_entries.popleft()
                entry.search = None
                if search is not None:
                    self._follow_topology(entry)
        changes, self._changes = self._changes, []
        return changes

    def _read_parameters(self) -> None:
        old, self._entries = self._entries, {}
        for parameter in self._metadata.parameters.of_components(KINDS):
            names = parameter[1:4]
            record, entry = self._metadata.links.get(*names), old.pop(names, None)
            notes = self._metadata.links.notes(names)
            if entry is None or (entry.parameter, entry.record, entry.notes) != (parameter, record, notes):
                if entry is not None:
                    entry.search = None
                entry = _ParameterLinks(parameter, record, notes, [] if entry is None else entry.links)
                entry.search = self._discover_links(entry)
                self._searching_entries.appendleft(entry)  # an operator waits for it
            self._entries[names] = entry
        for entry in old.values():
            entry.search = None
            self._replace(entry, {})

    def _follow_topology(self, entry: _ParameterLinks) -> None:
        is_behind = entry.search is None and entry.topology != self._topology_version
        if is_behind and KINDS[entry.parameter.component].follows_topology:
            entry.search = self._discover_links(entry)
            self._searching_entries.append(entry)

    def _discover_links(self, entry: _ParameterLinks) -> Iterator[int]:
        _, vhost, component, name, _ = entry.parameter
        kind, record, entry.topology = KINDS[component], entry.record, self._topology_version
        found: dict[LinkId, DesiredLink] = {}
        index = self._applied_index
        yield SEARCH_STEPS_PER_LINK
        try:
            settings = kind.parse(vhost, entry.parameter.value)
            key = 0 if record is None else record.key
            parameter = LinkParameter(vhost, name, settings, key, memo_in(entry.notes))
            for spec in self._specs(kind, parameter, entry.notes):
                if spec is not None:
                    link = LinkId(vhost, component, name, spec.type, spec.name)
                    found[link] = DesiredLink(link, record, spec, settings.uris)
                yield 1 if spec is None else SEARCH_STEPS_PER_LINK
        except Exception as error:  # noqa: BLE001 - a stored value must not end every node, at every start
            cause = str(error) if isinstance(error, ValueError) else f"unexpected {type(error).__name__}"
            # Its links stay listed, or they would count as deleted.
            links = entry.links or [LinkId(vhost, component, name, kind.type, name)]
            found = {
                link: DesiredLink(link, record, None, error=f"invalid parameter: {cause}") for link in links
            }
        entry.index = index
        self._replace(entry, found)

    def _specs(
        self, kind: LinkKind[Any], parameter: LinkParameter[Any], notes: Notes
    ) -> Iterator[LinkSpec | None]:
        """A former source has no drain while another link uses its buffer, as when a policy has come back."""
        used: set[Hashable] = set()
        for spec in kind.specs(self._metadata, parameter):
            if spec is not None:
                used |= spec.places
            yield spec
        for name, origin in former_sources_in(notes):
            assert kind.drain is not None
            drain = kind.drain(self._metadata, parameter, origin)
            if used.isdisjoint(drain.places):
                used |= drain.places
                yield replace(drain, name=name, is_drain=True)

    def _replace(self, entry: _ParameterLinks, found: dict[LinkId, DesiredLink]) -> None:
        self._changes += [(self.links.pop(link), None) for link in entry.links if link not in found]
        for link, desired in found.items():
            if (old := self.links.get(link)) != desired:
                self._changes.append((old, desired))
                self.links[link] = desired
        entry.links = list(found)
