"""The samples and charts of the soak test."""

from dataclasses import replace
from xml.etree import ElementTree as ET

from bench.soak import report
from bench.soak.curves import PANELS, draw
from bench.soak.samples import Sample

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
