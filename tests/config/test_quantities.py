"""Sizes are read as people and tools write them, and nothing else is taken for one."""

import pytest

from node.config.model import Config
from node.units import parse_size


def read_setting(value: object) -> int:
    return Config.model_validate({"memory_bytes_max": value}).memory_bytes_max


@pytest.mark.parametrize(
    ("value", "size"),
    [
        (0, 0),
        (1.5e9, 1_500_000_000),
        ("1073741824", 1 << 30),
        ("1.073741824e+09", 1 << 30),
        ("1e9", 10**9),
        ("5B", 5),
        ("1k", 1000),
        ("1.5 GB", 1_500_000_000),
        (" 64MiB ", 64 << 20),
        ("8Gi", 8 << 30),
        ("0.3KiB", 307),
        ("2t", 2 * 10**12),
    ],
)
def test_size_is_read(value: object, size: int) -> None:
    assert parse_size(value) == size


@pytest.mark.parametrize(
    "value",
    ["", "-5", -5, "+5", "0.5", 0.5, "1,5GB", "1.5.2GB", "1_000", "1 GB free", "10MB/s", "8 kbit", "1E", "MiB", "٥",
     "1e-3", "1e999999999", float("inf"), float("nan"), True, None],
)  # fmt: skip
def test_size_is_refused(value: object) -> None:
    with pytest.raises(ValueError, match="is not a size in bytes, such as 1073741824 or 64MiB"):
        parse_size(value)


@pytest.mark.parametrize(("value", "size"), [("1PiB", 1 << 50), ("8Gi", 8 << 30), ("1e9", 10**9)])
def test_setting_takes_a_size(value: object, size: int) -> None:
    assert read_setting(value) == size


@pytest.mark.parametrize("value", ["", "1,5GB", "1_000", "1 000", "8 kbit", "1 GB free", "1e+999", None])
def test_setting_takes_nothing_else(value: object) -> None:
    with pytest.raises(ValueError, match="is not a size in bytes"):
        read_setting(value)
