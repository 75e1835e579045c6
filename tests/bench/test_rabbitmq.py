"""Which RabbitMQ the benchmark and the differential tests take."""

from pathlib import Path

import pytest

from bench.rabbitmq import Missing, installed_version


@pytest.fixture(autouse=True)
def _empty_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))


def install(folder: Path, says: str) -> None:
    control = folder / "rabbitmqctl"
    control.write_text(f"#!/bin/sh\necho '{says}'\n")
    control.chmod(0o755)


@pytest.mark.parametrize("version", ["4.2.5", "4.10.0", "5.0.0-rc.1"])
def test_the_reference_or_a_later_one_is_named(tmp_path: Path, version: str) -> None:
    install(tmp_path, f"warning: the VM is running with native name encoding of latin1\n{version}")
    assert installed_version() == version


@pytest.mark.parametrize(
    ("says", "cause"),
    [
        ("3.10.8", "3.10.8 is older than 4.2"),
        ("4.1.9", "older"),
        ("Only root", "no version"),
        (None, "not on PATH"),
    ],
)
def test_any_other_is_refused_in_one_line(tmp_path: Path, says: str | None, cause: str) -> None:
    if says is not None:
        install(tmp_path, says)
    with pytest.raises(Missing, match=rf"\A[^\n]*{cause}[^\n]*conda-forge[^\n]*\Z"):
        installed_version()
