"""Writes a ledger as the record in the manual."""

from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from bench.tables import markdown
from integration.record.ledger import Ledger, Result

BEGIN, END = "<!-- record -->", "<!-- end -->"
FAILURES_NAMED_MAX = 3
COMPARED_COUNTS = ("confirmed", "lost", "unexpected", "duplicated")


def write(ledger: Ledger, titles: Mapping[str, str], page: Path) -> None:
    before, _, rest = page.read_text().partition(BEGIN)
    page.write_text(f"{before}{BEGIN}\n\n{render(ledger, titles)}\n\n{END}{rest.partition(END)[2]}")


def render(ledger: Ledger, titles: Mapping[str, str]) -> str:
    """`titles`: of all checks, by name."""
    rows = [[title, *summarise(ledger, check)] for check, title in titles.items()]
    head = f"This is the record of Warren {ledger.version}, whose product code is that of commit `{ledger.commit}`."
    head += " A check's minutes are the sum of its parts, of which several may run at once."
    parts = [head, markdown([["Check", "What ran", "Minutes", "Result"], *rows]), *_machines(ledger)]
    return "\n\n".join([*parts, *_queue_runs(ledger), *_failures(ledger), *_skips(ledger), *_fixes(ledger)])


def summarise(ledger: Ledger, check: str) -> list[str]:
    """What ran, for how many minutes, and with what result."""
    pieces = ledger.of_check(check)
    results = [each for each in pieces.values() if each is not None]
    if not results:
        return ["-", "-", "**did not run**"]
    counts = Counter[str]()
    for each in results:
        counts.update(each.outcome.counts)
    amounts = ", ".join(_amount(count, name) for name, count in counts.items())
    minutes = round(sum(each.seconds for each in results) / 60)
    return [amounts or "-", f"{minutes:,}", _verdict(ledger, pieces, results)]


def _amount(count: int, plural: str) -> str:
    return f"{count:,} {plural.removesuffix('s') if count == 1 else plural}"


def _verdict(ledger: Ledger, pieces: Mapping[str, Result | None], results: list[Result]) -> str:
    failed = sum(len(each.outcome.failed) for each in results)
    skipped = sum(len(each.outcome.skipped) for each in results)
    failed_before = sum(len(ledger.failures.get(key, ())) for key in pieces) - failed
    older = sum(each.commit != ledger.commit and not each.peer for each in results)
    words = []
    if failed:
        words.append(f"**{failed} failed**")
    if len(results) < len(pieces):
        words.append(f"**{len(pieces) - len(results)} of {len(pieces)} parts did not run**")
    if not words:
        words.append("passed")
    words += sorted({f"on {each.peer}" for each in results if each.peer})
    if failed_before:
        words.append(f"{failed_before} failed in an earlier attempt")
    if skipped:
        words.append(f"{skipped} skipped")
    if older:
        words.append(f"{older} of {len(pieces)} parts ran before the last fix")
    return "; ".join(words)


def _machines(ledger: Ledger) -> list[str]:
    listed = "\n".join(f"- {each}" for each in ledger.machines)
    return ["Each part ran on one of these machines:", listed] if listed else []


def _queue_runs(ledger: Ledger) -> list[str]:
    def cell(result: Result | None) -> str:
        if result is None or not result.outcome.counts:
            return "did not run"
        return "; ".join(f"{result.outcome.counts[name]:,}" for name in COMPARED_COUNTS)

    runs = [key.partition(":")[2] for key in ledger.of_check("queue")]
    rows = [
        [run, *(cell(ledger.results.get(f"{each}:{run}")) for each in ("queue", "rabbitmq"))] for run in runs
    ]
    about = (
        "Each cell has the messages that were confirmed, lost, unexpected and duplicated. The clients wait for each "
        "answer, so the confirmed ones depend on how busy the machine was, and are no measure of speed."
    )
    table = markdown([["Run", "Warren", "RabbitMQ"], *rows])
    return ["### Both brokers under partitions", about, table] if rows else []


def _failures(ledger: Ledger) -> list[str]:
    rows = []
    for key, failures in sorted(ledger.failures.items()):
        result = ledger.results.get(key)
        state = "not run again" if result is None else "**fails**" if result.outcome.failed else "passes"
        names = list(dict.fromkeys(each.rpartition("::")[2].partition("[")[0] for each in failures))
        named = ", ".join(map(_code, names[:FAILURES_NAMED_MAX]))
        if len(names) > FAILURES_NAMED_MAX:
            named += f" and {len(names) - FAILURES_NAMED_MAX} more"
        rows.append([_code(key), named, _cell(ledger.causes.get(key, "It is not known.")), state])
    return ["### Failures", markdown([["Part", "What failed", "Cause", "Now"], *rows])] if rows else []


def _skips(ledger: Ledger) -> list[str]:
    results = [each for each in ledger.results.values() if each is not None]
    reasons = Counter(reason for each in results for reason in each.outcome.skipped.values())
    rows = [[_code(reason), str(count)] for reason, count in sorted(reasons.items())]
    return ["### Skipped tests", markdown([["Reason", "Tests"], *rows])] if rows else []


def _fixes(ledger: Ledger) -> list[str]:
    rows = [
        [_code(each.commit), _cell("; ".join(each.subjects)), ", ".join(map(_code, each.repeated))]
        for each in ledger.fixes
    ]
    about = "The product has changed since the record began. The parts that a fix does not touch were not repeated."
    return ["### Fixes", about, markdown([["Commit", "Fix", "What it voided"], *rows])] if rows else []


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")


def _code(text: str) -> str:
    return f"`{_cell(text).replace('`', "'")}`"
