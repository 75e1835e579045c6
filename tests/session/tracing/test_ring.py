"""Notes stay within their bytes, and a noisy source pushes out only its own."""

from node.message.ids import MessageIds
from node.session.tracing.notes import TraceNote
from node.session.tracing.ring import AGE_MS_MAX, NoteRing, Source

BYTES_MAX = 100_000


def lose(ring: NoteRing, queue: str, at_ms: int) -> None:
    ring.add(Source("/", queue), TraceNote("expired", at_ms, MessageIds("", queue, str(at_ms)), "/", queue))


def test_noisy_queue_pushes_out_only_its_own_notes() -> None:
    ring = NoteRing(BYTES_MAX)
    for at_ms in range(1, 1_000):
        lose(ring, "quiet" if at_ms < 10 else "noisy", at_ms)
    quiet, noisy = ring.by_source.values()
    assert (len(quiet.notes), quiet.since_ms, ring.since_ms) == (9, 0, 0)
    assert noisy.since_ms == noisy.notes[0].at_ms - 1 > 800
    assert ring.size_bytes < 1.05 * BYTES_MAX


def test_many_sources_stay_within_the_bound_and_move_the_horizon() -> None:
    ring = NoteRing(BYTES_MAX)
    for at_ms in range(1, 1_000):
        ring.skip(Source("/", "", str(at_ms)), 1, at_ms)
    assert ring.size_bytes < 1.05 * BYTES_MAX
    assert ring.since_ms == 999 - len(ring.by_source)


def test_long_silent_source_makes_room_first() -> None:
    ring = NoteRing(BYTES_MAX)
    lose(ring, "old", 1)
    for at_ms in range(200):
        lose(ring, "new", 2 * AGE_MS_MAX + at_ms)
    assert list(ring.by_source) == [Source("/", "new")]
