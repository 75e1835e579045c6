"""Shows how far long work has come, on stderr: one changing line on a terminal, else a line now and then."""

import shutil
import sys
import time

from node.cli.output import print_note

TERMINAL_INTERVAL_S = 0.2
LOG_INTERVAL_S = 2.0


class ProgressLine:
    """A context manager. Work that ends within the first interval shows nothing."""

    def __init__(self) -> None:
        self._is_terminal = sys.stderr.isatty()
        self._interval_s = TERMINAL_INTERVAL_S if self._is_terminal else LOG_INTERVAL_S
        self._shown_at = self._begun_at = time.monotonic()
        self._step_name = self._text = ""
        self._total = self._done = 0

    def __enter__(self) -> ProgressLine:
        return self

    def __exit__(self, *_: object) -> None:
        self.erase()

    def begin(self, step: str, total: int) -> None:
        self._step_name, self._total, self._done, self._begun_at = step, total, 0, time.monotonic()

    def advance(self, done: int) -> None:
        self._done += done
        now = time.monotonic()
        if now - self._shown_at < self._interval_s or not 0 < self._done < self._total:
            return
        self._shown_at = now
        left_s = (now - self._begun_at) * (self._total - self._done) / self._done
        self.show(f"{self._step_name}: {100 * self._done // self._total}%, about {left_s:.0f} s left")

    def update(self, text: str) -> None:
        """Like `show`, for a caller that polls. A text that would wrap could not be erased, so it stays."""
        if text == self._text or time.monotonic() - self._shown_at < self._interval_s:
            return
        self._text, self._shown_at = text, time.monotonic()
        is_wide = self._is_terminal and len(text) >= shutil.get_terminal_size().columns
        self.show(text + "\n" * is_wide)

    def show(self, text: str) -> None:
        self.erase()
        print(text, end="" if self._is_terminal else "\n", file=sys.stderr, flush=True)

    def note(self, text: str) -> None:
        self.erase()
        print_note(text)

    def erase(self) -> None:
        if self._is_terminal:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)
