"""What the benchmark reads of its machine."""

from pathlib import Path

from bench import machine


def test_stolen_time_is_the_eighth_figure(tmp_path: Path) -> None:
    """The two figures after it are part of the first ones already."""
    stat = tmp_path / "stat"
    stat.write_text("cpu  10 0 20 30 1 2 3 34 7 8\ncpu0 5 0 10 15 1 1 1 17 7 8\n")
    assert machine.processor_ticks(stat) == (34, 100)
