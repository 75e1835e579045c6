"""What one publisher has sent to one queue over many connections, what came out, and what is wrong with that.

A message without a confirm is not sent again, so its fate is open: it may be missing, or come after the messages of
a later connection. A consumer's next connection may get again what the last one had. Nothing else is allowed.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple


class Sent(NamedTuple):
    """Numbers rise across the publisher's connections."""

    connection: int
    number: int


@dataclass(slots=True)
class Ledger:
    """`received`: for each connection of the consumer, in their order."""

    published: set[Sent] = field(default_factory=set)
    confirmed: set[Sent] = field(default_factory=set)
    received: list[list[Sent]] = field(default_factory=list)

    @property
    def arrived(self) -> list[Sent]:
        """In the order of their first deliveries."""
        return list(dict.fromkeys(each for connection in self.received for each in connection))

    @property
    def missing(self) -> set[Sent]:
        return self.confirmed.difference(*self.received)

    def faults(self) -> list[str]:
        found = [f"{each} was confirmed and is lost" for each in sorted(self.missing)]
        found += [f"{each} was never published" for each in self.arrived if each not in self.published]
        for deliveries in (self.arrived, *self.received):
            found += self._out_of_order(deliveries)
        return list(dict.fromkeys(found))

    def _out_of_order(self, deliveries: list[Sent]) -> Iterator[str]:
        newest: Sent | None = None
        newest_of: dict[int, Sent] = {}
        for each in deliveries:
            before = newest if each in self.confirmed else newest_of.get(each.connection)
            if before is not None and each <= before:
                yield f"{each} came after {before}"
            newest = max(newest or each, each)
            newest_of[each.connection] = max(newest_of.get(each.connection, each), each)
