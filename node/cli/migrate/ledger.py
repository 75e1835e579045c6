"""What a migration must remember, kept in Warren's global parameters: a set of facts, each stored as its hash.

A parameter is named by its content, and written before those that it replaces are deleted. So no fact is lost, neither
by an interruption nor by a second command.

The offset of each copied stream has a parameter of its own. It outlasts the shovel, so nothing is copied twice.
"""

import hashlib
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from node.cli.api_client import ApiClient
from node.cli.http_client import NotFound
from node.cli.migrate.definitions import LEDGER_PREFIX

PAGE_FACTS_MAX: Final = 3_000
"""They fit the value of one parameter."""

Fact = tuple[str, ...]


class Ledger:
    """`broker_id` tells the facts for one RabbitMQ from those for another."""

    def __init__(self, api: ApiClient, broker_id: str) -> None:
        self._api = api
        self._page_name_prefix = f"{LEDGER_PREFIX}{digest(broker_id)}_"
        self._fact_hashes_by_page: dict[str, set[str]] = {}
        self._offset_prefix = f"{LEDGER_PREFIX}offset_{digest(broker_id)}_"
        self._stream_offsets: dict[str, int] = {}

    def load(self) -> None:
        values = {row["name"]: row["value"] for row in self._api.get("global-parameters")}
        self._fact_hashes_by_page = {
            name: set(str(value).split())
            for name, value in values.items()
            if name.startswith(self._page_name_prefix)
        }
        self._stream_offsets = {name: value for name, value in values.items() if isinstance(value, int)}

    def offset(self, stream: Fact) -> int:
        return self._stream_offsets.get(self._offset_prefix + digest(tuple(stream)), 0)

    def advance(self, stream: Fact, offset: int) -> None:
        if offset > self.offset(stream):
            name = self._offset_prefix + digest(tuple(stream))
            self._api.put("global-parameters", name, body={"value": offset})
            self._stream_offsets[name] = offset

    def __contains__(self, fact: Fact) -> bool:
        hashed = digest(fact)
        return any(hashed in page for page in self._fact_hashes_by_page.values())

    def add(self, facts: Iterable[Fact]) -> None:
        if added := set(map(digest, facts)).difference(*self._fact_hashes_by_page.values()):
            names = [name for name, page in self._fact_hashes_by_page.items() if len(page) < PAGE_FACTS_MAX]
            self._replace(names, added.union(*[self._fact_hashes_by_page[name] for name in names]))

    def remove(self, facts: Iterable[Fact]) -> None:
        removed = set(map(digest, facts))
        names = [name for name, page in self._fact_hashes_by_page.items() if page & removed]
        self._replace(names, {each for name in names for each in self._fact_hashes_by_page[name]} - removed)

    def _replace(self, names: list[str], hashes: set[str]) -> None:
        ordered, obsolete = sorted(hashes), set(names)
        for start in range(0, len(ordered), PAGE_FACTS_MAX):
            page = ordered[start : start + PAGE_FACTS_MAX]
            name = self._page_name_prefix + digest(page)
            self._api.put("global-parameters", name, body={"value": " ".join(page)})
            self._fact_hashes_by_page[name] = set(page)
            obsolete.discard(name)
        for name in obsolete:
            with suppress(NotFound):
                self._api.delete("global-parameters", name)
            del self._fact_hashes_by_page[name]


def digest(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:16]
