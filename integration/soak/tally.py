"""How many things of each kind the passing clients have created."""

import threading
from collections import Counter

from bench.tables import Table, number


class Tally:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()

    def add(self, **counts: int) -> None:
        with self._lock:
            self._counts.update(counts)

    def table(self, seconds: float) -> Table:
        return [["came and went", "in all", "a second"]] + [
            [kind.replace("_", " "), f"{count:,}", number(count / seconds)]
            for kind, count in self._counts.most_common()
        ]


CREATED = Tally()
