"""Runs a generator on both programs, and sorts what has changed into corrections and broken promises."""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from integration.differential.release import amqp, commands, http, mqtt
from integration.differential.release.changes import Change
from integration.differential.release.corrections import reason_for
from integration.differential.release.programs import Pair
from integration.differential.release.size import Size

GENERATORS: dict[str, Callable[[Pair, Size], Iterator[list[Change]]]] = {
    "sequences": amqp.of_sequences,
    "grid": amqp.of_grid,
    "frames": amqp.of_frames,
    "requests": http.of_requests,
    "crossings": http.of_crossings,
    "queries": http.of_queries,
    "commands": commands.of_commands,
    "mqtt": mqtt.of_mqtt,
}
"""Each yields the changes of one case after the other."""


@dataclass(slots=True)
class Comparison:
    cases: int = 0
    corrected: Counter[str] = field(default_factory=Counter)
    broken: list[Change] = field(default_factory=list)


def compare(generator: str, pair: Pair, size: Size, release: str) -> Comparison:
    result = Comparison()
    for changes in GENERATORS[generator](pair, size):
        result.cases += 1
        for change in changes:
            if reason := reason_for(change, release):
                result.corrected[reason] += 1
            else:
                result.broken.append(change)
    return result
