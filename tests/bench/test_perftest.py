"""Finding PerfTest, and reading its intervals."""

from pathlib import Path

import pytest

from bench import perftest
from bench.clusters import ClusterError
from bench.generator import LoadError

HEADER = "time (s),received (msg/s),median consumer latency (µs)"


def test_intervals_count_by_their_length_and_only_in_the_measured_time() -> None:
    rows = [HEADER, "1.0,7,9000000", "2.0,100,1000", "5.0,500,3000", "5.1,9999,9000000"]
    assert perftest.figures(rows, from_s=1, until_s=5) == {"rate": 400, "p50_ms": 2}


def test_an_interval_in_which_no_message_was_timed_has_no_latency() -> None:
    rows = [HEADER, "1.0,100,0", "2.0,100,0", "3.0,100,4000"]
    assert perftest.figures(rows, from_s=0, until_s=3) == {"rate": 100, "p50_ms": 4}
    assert perftest.figures(rows, from_s=0, until_s=2) == {"rate": 100}


def test_a_run_without_deliveries_fails() -> None:
    with pytest.raises(LoadError, match="no message"):
        perftest.figures([HEADER, "1.0,0,0"], from_s=0, until_s=1)


def test_a_jar_is_run_by_java_and_a_missing_one_is_reported(tmp_path: Path) -> None:
    jar = tmp_path / "perf-test.jar"
    with pytest.raises(ClusterError, match="--perftest"):
        perftest.command(str(jar))
    jar.touch()
    assert perftest.command(str(jar)) == ["java", "-jar", str(jar)]
