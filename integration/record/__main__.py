"""Runs all that a release needs, and writes the record into docs/how-warren-is-tested.md.

It takes many hours, and goes on where it stopped. What has failed or was skipped runs again, and a failure stays in
the record. Commit integration/record/ledger.json with the page, and the run can go on from any clone.

A NAME is that of a check, or the beginning of a piece's key, such as long:integration/faults/.
"""

import argparse
import signal
import subprocess
import sys
from collections.abc import Callable

from packaging.version import Version

import node
from bench import machine
from bench.tables import plain
from integration.record import page
from integration.record.checks import CHECKS, GATE, LONG_TESTS, ROOT
from integration.record.ledger import Fix, Ledger, parse, selects
from integration.record.run import PRODUCT, Refusal, Runner
from integration.record.schedule import run_checks

LEDGER = ROOT / "integration/record/ledger.json"
PAGE = ROOT / "docs/how-warren-is-tested.md"
TITLES = {name: check.title for name, check in CHECKS.items()}


def main() -> int:
    options = _parse_options()
    # A shell's background job ignores SIGINT, and would pass that on to the pieces.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    runner = _runner(is_trial=options.trial)
    names = options.names or list(LONG_TESTS if options.trial else CHECKS)
    try:
        if options.require:
            require_whole(parse(LEDGER.read_text()), node.__version__, runner.product)
            return 0
        if options.cause:
            _note_cause(runner, *options.cause)
        elif not options.show:
            _begin(runner, options)
            run_checks(runner, CHECKS, names)
    except Refusal as refusal:
        print(f"record: {refusal}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("record: stopped; the same command goes on from here", file=sys.stderr)
        return 130
    ledger = parse(runner.ledger_file.read_text() if runner.ledger_file.exists() else "")
    checks = [check for check in CHECKS if any(name.partition(":")[0] == check for name in names)]
    rows = [[check, *page.summarise(ledger, check)] for check in checks]
    print(f"Warren {ledger.version}, commit {ledger.commit}")
    print(plain([["check", "what ran", "minutes", "result"], *rows]).replace("**", ""))
    return 0 if all(_has_passed(ledger, name) for name in names) else 1


def require_whole(ledger: Ledger, version: str, find_commit: Callable[[], str]) -> None:
    """Refuse a final version, unless all checks have run on the product's commit. Other versions need no git."""
    if Version(version).is_prerelease:
        return
    commit = find_commit()
    if (ledger.version, ledger.commit) != (version, commit):
        raise Refusal(
            f"{version} is a final version at {commit}, but the record is that of {ledger.version} at {ledger.commit}. "
            "Run `make record`, or build a development version."
        )
    if gaps := list(ledger.gaps(CHECKS)):
        listed = "".join(f"\n  {gap}" for gap in gaps)
        raise Refusal(f"{version} is a final version, so let `make record` finish first:{listed}")


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m integration.record",
        description=__doc__,
        epilog="checks:\n" + "".join(f"  {name:<16}{title}\n" for name, title in TITLES.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", nargs="*", type=_name, metavar="NAME", help="run only these")
    parser.add_argument("--show", action="store_true", help="run nothing, and say what has run")
    parser.add_argument("--require", action="store_true", help="fail if a final version lacks a check")
    parser.add_argument("--cause", nargs=2, metavar=("KEY", "TEXT"), help="explain the failures of a piece")
    start = parser.add_mutually_exclusive_group()
    start.add_argument("--afresh", action="store_true", help="forget all that has run")
    start.add_argument(
        "--after-fix", nargs="*", type=_name, metavar="NAME",
        help="the product has had a small fix: repeat the gate and these, keep the rest, and say so in the record",
    )  # fmt: skip
    start.add_argument("--trial", action="store_true", help="only the long tests, and without a record")
    return parser.parse_args()


def _name(text: str) -> str:
    if text.partition(":")[0] not in CHECKS:
        raise argparse.ArgumentTypeError(f"{text} begins with none of the checks: {', '.join(CHECKS)}")
    return text


def _runner(*, is_trial: bool) -> Runner:
    about = machine.describe()
    described = (
        f"{about['cores']} cores ({about['processor']}) with {about['memory_gib']} GiB of memory, "
        f"Linux {str(about['kernel']).partition('-')[0]} and Python {about['python']}"
    )
    if is_trial:
        scratch = ROOT / "build/test-long"
        return Runner(ROOT, scratch / "results.json", scratch, described, lambda _: None)
    return Runner(
        ROOT, LEDGER, ROOT / "build/record", described, lambda ledger: page.write(ledger, TITLES, PAGE)
    )


def _begin(runner: Runner, options: argparse.Namespace) -> None:
    """A trial starts afresh whenever the product has changed. A record does so by itself only for a new version."""
    commit = runner.product()
    if "+" in commit and not options.trial:
        raise Refusal("commit the changes of the product first, because the record names its commit")
    with runner.ledger() as ledger:
        is_other_product = ledger.commit != commit
        if options.afresh or ledger.version != node.__version__ or (options.trial and is_other_product):
            ledger.begin(node.__version__, commit)
        elif is_other_product and options.after_fix is not None:
            ledger.take_fix(Fix(commit, _subjects(ledger.commit), [GATE, *options.after_fix]))
        elif is_other_product:
            raise Refusal(
                f"the record is of commit {ledger.commit}, but the product has changed since. "
                "Begin again with --afresh, or name what a small fix touches with --after-fix."
            )


def _subjects(since: str) -> list[str]:
    command = ["git", "log", "--reverse", "--format=%s", f"{since}..", "--", *PRODUCT]
    return subprocess.check_output(command, cwd=ROOT, text=True).splitlines()


def _note_cause(runner: Runner, key: str, text: str) -> None:
    with runner.ledger() as ledger:
        if key not in ledger.failures:
            raise Refusal(f"nothing has failed in {key}, only in: {', '.join(ledger.failures)}")
        ledger.causes[key] = text


def _has_passed(ledger: Ledger, name: str) -> bool:
    results = [result for key, result in ledger.results.items() if selects(name, key)]
    return bool(results) and all(each is not None and not each.outcome.failed for each in results)


if __name__ == "__main__":
    sys.exit(main())
