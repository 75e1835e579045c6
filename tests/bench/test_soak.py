"""The samples and charts of the soak test."""

from dataclasses import replace
from xml.etree import ElementTree as ET

import pytest

from integration.soak import plateau, report
from integration.soak.curves import PANELS, draw
from integration.soak.samples import Sample

MIB = 1 << 20


def _sample(time_s: int, node: int) -> Sample:
    return Sample(time_s, node, (100 + node) * MIB, 300_000, 50, 80 * MIB, 2 * MIB, 500)


def test_sample_reads_back_what_it_has_written() -> None:
    sample = _sample(10, 1)
    assert Sample.read(sample.line()) == sample


def test_curves_have_one_line_a_node_in_each_panel() -> None:
    samples = [_sample(time_s, node) for time_s in range(0, 7200, 10) for node in (1, 2, 3)]
    plot = ET.fromstring(draw(samples))
    lines = plot.findall("{http://www.w3.org/2000/svg}polyline")
    assert len(lines) == 3 * len(PANELS)


def test_growth_is_named_but_not_the_first_filling_of_caches() -> None:
    def sample(time_s: int, node: int) -> Sample:
        filling = replace(_sample(time_s, node), private_bytes=min(time_s, 1000) * MIB)
        return replace(filling, descriptors=50 + time_s // 60) if node == 2 else filling

    samples = [sample(time_s, node) for time_s in range(0, 5401, 10) for node in (1, 2)]
    assert report.growth(samples) == ["file descriptors of n2"]


def _two_hours(figure: str = "blocks", each_hour: int = 0) -> list[Sample]:
    """Caches fill for 50 minutes, and the heap is trimmed every two. One figure of the second node keeps rising."""

    def sample(time_s: int, node: int) -> Sample:
        extra_bytes = min(time_s, 3000) * MIB // 200 + time_s % 120 * MIB // 20
        usual = replace(
            _sample(time_s, node),
            private_bytes=80 * MIB + extra_bytes,
            unexplained_bytes=extra_bytes,
            counted_bytes=MIB + time_s % 70,
        )
        return replace(usual, **{figure: getattr(usual, figure) + (node == 2) * each_hour * time_s // 3600})

    return [sample(time_s, node) for time_s in range(0, 7200, 10) for node in (1, 2)]


def test_plateau_may_follow_the_filling_of_caches() -> None:
    assert plateau.objections(_two_hours(), [1, 2]) == []


@pytest.mark.parametrize(
    ("figure", "each_hour", "title"),
    [
        ("private_bytes", 3 * MIB, "private memory"),
        ("unexplained_bytes", 3 * MIB // 2, "unexplained memory"),
        ("blocks", 10_000, "objects"),
    ],
)
def test_slow_leak_is_no_plateau(figure: str, each_hour: int, title: str) -> None:
    (objection,) = plateau.objections(_two_hours(figure, each_hour), [1, 2])
    assert objection.startswith(f"{title} of n2 rose")


def test_missing_figures_are_no_plateau() -> None:
    samples = [
        replace(each, counted_bytes=0) for each in _two_hours() if each.node == 1 or each.time_s < 5000
    ]
    assert plateau.objections(samples, [1, 2]) == ["n1 does not count its memory", "n2 has too few samples"]


def test_run_with_too_few_samples_is_reported_and_not_flat() -> None:
    samples = [_sample(0, 1), _sample(40, 1)]
    assert report.table(samples, [])
    assert len(report.growth(samples)) == len(report.FLAT)
