"""The samples and charts of the soak test."""

from xml.etree import ElementTree as ET

from bench.soak.curves import PANELS, draw
from bench.soak.samples import Sample

MIB = 1 << 20


def _sample(time_s: int, node: int) -> Sample:
    return Sample(time_s, node, (100 + node) * MIB, 300_000, 80 * MIB, 2 * MIB, 500, 20, 100, 109, 22, 1)


def test_sample_reads_back_what_it_has_written() -> None:
    sample = _sample(10, 1)
    assert Sample.read(sample.line()) == sample


def test_curves_have_one_line_a_node_in_each_panel() -> None:
    samples = [_sample(time_s, node) for time_s in range(0, 7200, 10) for node in (1, 2, 3)]
    plot = ET.fromstring(draw(samples))
    lines = plot.findall("{http://www.w3.org/2000/svg}polyline")
    assert len(lines) == 3 * len(PANELS)
