"""What `warren migrate` prints. It only appends, so that a terminal and a log show the same."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from node.cli.migrate.decisions import Decision, Queue, QueueName, Shovel, Survey, Verdict
from node.cli.output import print_line, print_note, table

ROWS_MAX: Final = 20
"""Of each table, while the migration runs."""


class Report:
    def __init__(self) -> None:
        self._printed_notes: set[str] = set()
        self._last_progress_text = ""

    def line(self, text: str) -> None:
        print_line(text)

    def notes(self, texts: Iterable[str]) -> None:
        """Each is printed once."""
        for text in texts:
            if text not in self._printed_notes:
                self._printed_notes.add(text)
                print_note(text)

    def progress(self, survey: Survey, decisions: Mapping[QueueName, Decision]) -> None:
        """The first time all queues; later, if anything has changed, those that hold up the end."""
        names, rows_max = sorted(survey.old), None
        if self._last_progress_text:
            rows_max = ROWS_MAX
            names = [name for name in names if _blocks_completion(survey, name, decisions[name])]
            names.sort(key=lambda name: (not _shovel_problem(survey, name), -survey.old[name].messages_min))
        queues = [
            [*name, *_count_cells(survey, name)[:2], _state(survey, name, decisions[name])] for name in names
        ]
        clients = [
            [*[each or "-" for each in client], str(count)]
            for client, count in sorted(Counter(survey.clients).items())
        ]
        left = _describe_left(
            *[survey.old[name] for name in names if decisions[name].verdict is not Verdict.STAYS]
        )
        delays = [
            f"waits for the delayed messages of the node {each.node}: {each.doubt or format(each.messages, ',')}\n"
            for each in survey.delayed
            if each.messages != 0
        ]
        delayed = ""
        if delays:
            counts = [each.messages for each in survey.delayed]
            known = sum(filter(None, counts))
            delayed = f", in delayed exchanges {_describe_count(known, is_complete=None not in counts)}"
        text = (
            _table(("VHOST", "QUEUE", "LEFT", "MOVED", "STATE"), queues, rows_max)
            + _table(("VHOST", "USER", "HOST", "PROTOCOL", "CLIENT", "CONNECTIONS"), clients, rows_max)
            + "".join(delays)
            + f"moved {survey.forwarded:,}, to move {left}{delayed}, old clients {len(survey.clients):,}"
        )
        if text != self._last_progress_text:
            self._last_progress_text = text
            print(f"\n{text}", flush=True)

    def summary(self, survey: Survey, decisions: Mapping[QueueName, Decision]) -> None:
        differing = {name for name, each in decisions.items() if each.verdict is Verdict.DIFFERS}
        rows = [
            [*name, *numbers, decisions[name].reason if numbers[0] != "0" or name in differing else ""]
            for name in sorted({*survey.old, *survey.shovels})
            if set(numbers := _count_cells(survey, name)) != {"0"} or name in differing
        ]
        left = _describe_left(*survey.old.values())
        if any(each.possible_duplicates for each in survey.shovels.values()):
            print_note(
                "a doubtful message may have arrived twice; if a node has died, more have moved than are counted"
            )
        header = ("VHOST", "QUEUE", "LEFT", "MOVED", "DOUBTFUL", "WHY LEFT")
        end = "stopped" if differing else "done"
        print(
            f"\n{_table(header, rows, None)}{end}: {describe_totals(survey.shovels)}, left {left}",
            flush=True,
        )


def describe_totals(shovels: Mapping[QueueName, Shovel]) -> str:
    forwarded = sum(each.forwarded for each in shovels.values())
    return f"moved {forwarded:,}, doubtful {sum(each.possible_duplicates for each in shovels.values()):,}"


def _blocks_completion(survey: Survey, name: QueueName, decision: Decision) -> bool:
    old = survey.old[name]
    if decision.verdict is Verdict.MOVES:
        return bool(old.messages != 0 or old.doubt or _shovel_problem(survey, name))
    if decision.verdict is Verdict.WAITS:
        return bool(old.messages != 0 or old.consumers or old.is_down)
    return decision.verdict is Verdict.DIFFERS


def _shovel_problem(survey: Survey, name: QueueName) -> str:
    shovel = survey.shovels.get(name, Shovel())
    return f"{shovel.state}: {shovel.reason}" if shovel.state in ("blocked", "failed") else ""


def _state(survey: Survey, name: QueueName, decision: Decision) -> str:
    if decision.reason:
        return ": ".join(decision)
    if problem := _shovel_problem(survey, name):
        return problem
    old = survey.old[name]
    if old.held is None:
        return f"{decision.verdict}: the old broker does not say how many messages it has"
    if old.held and not (old.ready or old.consumers > 1 or survey.shovels.get(name, Shovel()).pending):
        return f"{decision.verdict}: its messages are unacknowledged, delayed, or waiting dead letters"
    return decision.verdict


def _describe_left(*queues: Queue) -> str:
    known = sum(each.messages_min for each in queues)
    return _describe_count(known, is_complete=all(each.messages is not None for each in queues))


def _describe_count(known: int, *, is_complete: bool) -> str:
    if is_complete:
        return f"{known:,}"
    return f"at least {known:,}" if known else "unknown"


def _count_cells(survey: Survey, name: QueueName) -> list[str]:
    shovel = survey.shovels.get(name, Shovel())
    left = _describe_left(survey.old.get(name, Queue()))
    return [left, f"{shovel.forwarded:,}", f"{shovel.possible_duplicates:,}"]


def _table(header: Sequence[str], rows: Sequence[Sequence[str]], rows_max: int | None) -> str:
    shown = rows[:rows_max]
    more = f"and {len(rows) - len(shown):,} more: --dry-run lists all\n" if len(shown) < len(rows) else ""
    return f"{table(header, shown)}\n{more}" if rows else ""
