"""Decides which pieces run side by side. The checks take turns, and the simulator uses the time that they leave."""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace

from integration.record.checks import Check
from integration.record.ledger import selects
from integration.record.run import Runner

LOWEST_PRIORITY = ("sh", "-c", '(echo 19 >/proc/self/autogroup) 2>/dev/null; exec nice -n 19 "$@"', "sh")
"""Stands before a command. Linux may share the processors among sessions first, so the session is lowered too."""


def run_checks(runner: Runner, checks: Mapping[str, Check], names: Sequence[str]) -> None:
    """Run the pieces that `names` select. A refusal or Ctrl-C stops those that are running."""
    asked = {name.partition(":")[0] for name in names}
    chosen = {name: check for name, check in checks.items() if name in asked}
    fillers = {name: check for name, check in chosen.items() if check.fills_gaps}
    others = {name: check for name, check in chosen.items() if name not in fillers}
    with ThreadPoolExecutor() as pool:
        lanes = [pool.submit(_run_in_turn, runner, lane, names) for lane in (others, fillers)]
        try:
            for lane in as_completed(lanes):
                lane.result()
        finally:
            runner.stop.set()


def _run_in_turn(runner: Runner, checks: Mapping[str, Check], names: Sequence[str]) -> None:
    for name, check in checks.items():
        pieces = {f"{name}:{piece.name}": piece for piece in check.find_pieces()}
        if check.fills_gaps:
            pieces = {
                key: replace(each, command=(*LOWEST_PRIORITY, *each.command)) for key, each in pieces.items()
            }
        with runner.ledger() as ledger:
            ledger.plan(name, pieces)
        keys = [key for key in pieces if any(selects(each, key) for each in names)]
        with ThreadPoolExecutor(check.at_once) as pool:
            runs = [
                pool.submit(runner.run, key, pieces[key], f"[{number}/{len(keys)}]")
                for number, key in enumerate(keys, 1)
            ]
            for run in as_completed(runs):
                run.result()
