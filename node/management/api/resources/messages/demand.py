"""Estimates how far a search will get before its caller's page is full.

Where a queue's order jumps through the log, each batch of runs costs a pass over all the entries or blocks that it
touches. So a page should be read in one batch, and that batch should not reach beyond the page.
"""

import math
import sys
from dataclasses import dataclass

from node.message.records import Record


@dataclass(slots=True)
class Demand:
    """The caller takes `matches_max` matches, or `bytes_max` of them. Only `body_bytes_max` of each body count."""

    matches_max: int = sys.maxsize
    bytes_max: int = sys.maxsize
    body_bytes_max: int = sys.maxsize
    passed_messages: int = 0
    matches: int = 0
    match_bytes: int = 0

    def note_match(self, record: Record) -> None:
        self.matches += 1
        self.match_bytes += len(record.header) + min(len(record.body), self.body_bytes_max)

    def messages_needed(self) -> int:
        """How many more the search must pass, if they are like those that it has passed."""
        share = max(max(self.matches, 1) / max(self.matches_max, 1), self.match_bytes / self.bytes_max)
        return max(math.ceil(max(self.passed_messages, 1) / share) - self.passed_messages, 0)
