"""Flips one bit in a copy of a stopped node's store, starts on it in a forked child, and reads everything back.

`python -m tests.storage.flip_campaign 2000` prints the outcomes of so many seeds.
"""

import logging
import os
import random
import re
import shutil
import signal
import sys
import tempfile
import traceback
from collections import Counter
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

from cluster.interfaces import GroupWrite
from cluster.membership.placement import first_roster
from cluster.roster import Profile, Roster
from cluster.types import Entry, EntryKind, HardState, SnapshotMeta
from node.runtime.damage.opening import StoreOpener
from node.runtime.damage.sole_copy import LossNotAccepted
from node.storage import rebuild
from node.storage.environment import Environment
from node.storage.errors import CorruptRow, DamagedStore, StoreError
from node.storage.lmdb.structure import check_structure
from node.storage.log_store import LmdbStore
from node.storage.quarantine import quarantine
from node.storage.scrub.state import STATE_FILE, ScrubState, read_scrub_state
from tests.storage.conftest import FIRST, MAP_BYTES, SEGMENT_BYTES, Harness
from tests.storage.damage import flip
from tests.storage.regions import regions_of

ALONE, MEMBER = (
    first_roster([Profile(f"n{n + 1}", "") for n in range(count)], shards=2, replicas=count)
    for count in (1, 3)
)
GROUPS, CHECKPOINT, FLUSHED, LAST = range(3), 30, 36, 42
GOOD = (
    "harmless",
    "corrected",
    "entry reported",
    "replica from peers",
    "store from peers",
    "loss named",
    "refused",
)
CHILD_S_MAX = 300
"""Only ends a child that hangs."""

open_environment = partial(
    Environment, cluster="c", node="n1", sync=False, map_bytes=MAP_BYTES, segment_bytes=SEGMENT_BYTES
)


def opener_of(store: Path) -> StoreOpener:
    return StoreOpener(store, open_environment, segment_bytes=SEGMENT_BYTES)


def accept(refusal: object) -> None:
    """Does what the text advises."""
    [file] = re.findall(r"`touch (\S+)`", str(refusal))
    Path(file).touch()


class Campaign:
    """The store has rows of all kinds in LMDB, and later ones in its journal. `regions` has their bytes, by kind."""

    def __init__(self, directory: Path) -> None:
        self._directory, self._original = directory, directory / "original"
        _fill(self._original)
        self.regions = regions_of(self._original)
        with closing((logs := opener_of(self.copy()).open(MEMBER)).environment):
            self.expected = content_of(logs)

    def copy(self) -> Path:
        shutil.rmtree(self._directory / "node", ignore_errors=True)
        return Path(shutil.copytree(self._original, self._directory / "node" / "store"))

    def run(self, seed: int) -> tuple[str, str, str]:
        """Returns the kind of node, the region and the outcome. Seeds in a row go through all of the first two."""
        draw, region = random.Random(seed), sorted(self.regions)[seed // 2 % len(self.regions)]
        name, span = draw.choice(self.regions[region])
        outcome = self.outcome(MEMBER if seed % 2 else ALONE, name, draw.choice(span), draw.randrange(8))
        return "member" if seed % 2 else "alone", region, outcome

    def outcome(self, roster: Roster, name: str, at: int, bit: int) -> str:
        flip((store := self.copy()) / name, at, bit)
        if not (child := os.fork()):
            try:
                signal.signal(signal.SIGALRM, signal.SIG_DFL)
                signal.alarm(CHILD_S_MAX)
                os._exit(GOOD.index(self._start(store, roster)))
            finally:
                traceback.print_exc()
                os._exit(len(GOOD))
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        return GOOD[code] if 0 <= code < len(GOOD) else f"exit {code} at bit {bit} of byte {at} of {name}"

    def _start(self, store: Path, roster: Roster) -> str:
        lines: list[logging.LogRecord] = []
        logging.getLogger("node.storage.bit_flips").addFilter(lines.append)
        logging.getLogger("node").addHandler(logging.NullHandler())
        read_scrub_state(store)
        excused: list[int] = []
        try:
            found, outcome = _read(store, roster), ""
        except LossNotAccepted as refusal:
            accept(refusal)
            loss = str(refusal).partition("going on may lose ")[2]
            excused = [each for each in GROUPS if (f"shard {each}" if each else "definitions") in loss]
            found, outcome = _read(store, roster), "loss named"
        except DamagedStore as damage:
            if roster is ALONE:
                return "refused"
            if (rebuilt := _rebuild(store, damage)) is None:
                return "store from peers"
            found, excused = _read(store, roster), rebuilt.emptied
            outcome = "replica from peers" if excused else ""
        for (group, what), value in self.expected.items():
            if group in excused or (
                what == "state" and roster is ALONE and store.with_suffix(".damaged").exists()
            ):
                continue
            if isinstance(what, int) and found[group, what] is None:
                outcome = outcome or "entry reported"
            else:
                assert found[group, what] == value, (group, what)
        _write_everywhere(store)
        return outcome or ("corrected" if lines else "harmless")


def content_of(logs: LmdbStore, *, is_alone: bool = False) -> dict[tuple[int, Any], Any]:
    """An entry is None if its reader learns that it is damaged. A node that is alone cannot apply such a one."""
    found: dict[tuple[int, Any], Any] = {(-1, "founding"): logs.environment.meta.get(b"founding")}
    for group in GROUPS:
        log = logs.view(group)
        terms = [log.term(index) for index in range(log.first_index() - 1, log.last_index() + 1)]
        found[group, "state"] = log.initial_state(), terms
        found[group, "checkpoint"] = log.snapshot_meta(), list(log.rows())
        for index in range(1, LAST + 1):
            try:
                found[group, index] = log.entry(index)
            except CorruptRow, KeyError:
                if is_alone and log.snapshot_meta().index < index <= log.last_index():
                    raise
                found[group, index] = None
    return found


def _read(store: Path, roster: Roster, restarts_left: int = 1) -> dict[tuple[int, Any], Any]:
    opener = opener_of(store)
    try:
        with closing((logs := opener.open(roster)).environment):
            return content_of(logs, is_alone=roster is ALONE)
    except StoreError as error:
        if not opener.request_check(error, roster):
            raise
    assert restarts_left, "it restarts again and again"
    return _read(store, roster, restarts_left - 1)


def _rebuild(store: Path, damage: DamagedStore) -> rebuild.Rebuilt | None:
    rebuild.request(kept := quarantine(store, "c"), damage)
    try:
        return rebuild.rebuild(kept, store, open_environment, lambda _: FIRST, SEGMENT_BYTES, peer_count=2)
    except StoreError:
        return None


def _write_everywhere(store: Path) -> None:
    """Some damage shows only when LMDB changes a page, or takes a free one."""
    with closing(open_environment(store)) as environment:
        for table in environment.tables.values():
            with environment.lmdb.begin(write=True, db=table) as txn:
                for key, value in list(txn.cursor()):
                    assert txn.pop(key) == value and txn.put(key, value)
    check_structure(store)


def _fill(store: Path) -> None:
    harness, draw = Harness(store), random.Random(0)
    harness.environment.meta.put({b"founding": "c"})
    for group in GROUPS:
        harness.store.form(group, FIRST)
    for index in range(1, LAST + 1):
        writes, term = [], 1 + index // 17
        for group in GROUPS:
            size = 70_000 if (group, index) in ((1, 9), (2, 33)) else draw.choice([30, 30, 300, 900, 3000])
            entry = Entry(
                index, term, EntryKind.NOOP, 1000 * index, b"<%d %d>" % (group, index) + draw.randbytes(size)
            )
            writes.append(
                write := GroupWrite(group, entries=[entry], hard_state=HardState(term, 1, index - 1))
            )
            if group and index in (CHECKPOINT, LAST - 1):
                write.checkpoint = SnapshotMeta(
                    CHECKPOINT + (index > FLUSHED), 2, 1000 * CHECKPOINT, FIRST, 1
                )
                write.checkpoint_rows = [(b"m3", b"changed"), (b"m5", None)]
            if group and index == CHECKPOINT:
                write.checkpoint_rows = [
                    (b"m%d" % n, b"<row %d %d>" % (group, n) + draw.randbytes(150)) for n in range(50)
                ]
                write.checkpoint_rows += [(b"mlarge", draw.randbytes(70_000 if group == 1 else 3000))]
                write.compact_to, write.compact_term = 20, 2
                write.live_rows, write.replaced = [harness.store.entry(group, n) for n in (3, 4)], (3, 4)
        harness.write(*writes)
        if index in (20, FLUSHED):
            harness = harness.reopen()
    harness.crash()
    (store / STATE_FILE).write_text(ScrubState(planned_ms=1).encode())


def main(count: int) -> int:
    table: Counter[tuple[str, str, str]] = Counter()
    with tempfile.TemporaryDirectory() as directory:
        campaign = Campaign(Path(directory))
        for seed in range(count):
            table[row := campaign.run(seed)] += 1
            if row[-1] not in GOOD[:-1]:
                print("seed", seed, *row, flush=True)
    for row, times in sorted(table.items()):
        print(*row, times, sep="\t")
    return any(outcome not in GOOD for _, _, outcome in table)


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))
