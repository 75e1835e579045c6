"""The package that `make wheel` builds: it has every file of the program, and a node starts from it alone."""

import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pika
import pytest

from integration.harness import HOST, claim_ports, wait_for

ROOT = Path(__file__).parents[1]
PACKAGES = ("node", "cluster")
BUILT = (".so", ".c", ".pyc")
READY_S_MAX = 60.0


def files_of_the_program() -> set[str]:
    """All files of the packages but those that a build makes."""
    found = [file for package in PACKAGES for file in (ROOT / package).rglob("*") if file.is_file()]
    return {str(file.relative_to(ROOT)) for file in found if file.suffix not in BUILT}


def build(directory: Path, compiler: str) -> Path:
    """Build the wheel from a copy of the sources, as on a machine that has this compiler."""
    copy = directory / "source"
    for package in PACKAGES:
        shutil.copytree(
            ROOT / package, copy / package, ignore=shutil.ignore_patterns("__pycache__", "*.so", "*.c")
        )
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, copy)
    command = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--no-build-isolation"]
    subprocess.run([*command, "--wheel-dir", directory, copy], env={**os.environ, "CC": compiler}, check=True)
    (wheel,) = directory.glob("*.whl")
    return wheel


@pytest.mark.parametrize(
    "compiler", ["cc", pytest.param("false", marks=pytest.mark.long)], ids=["compiled", "without a compiler"]
)
def test_node_starts_from_the_wheel_alone(tmp_path: Path, compiler: str) -> None:
    """The wheel has all files. Unpacked as pip does it, it serves a client; without a compiler it is slower."""
    wheel = build(tmp_path, compiler)
    with zipfile.ZipFile(wheel) as content:
        names = {name for name in content.namelist() if name.split("/")[0] in PACKAGES}
        content.extractall(tmp_path / "installed")
    assert {name for name in names if not name.endswith(BUILT)} == files_of_the_program()
    assert any(name.endswith(".so") for name in names) == (compiler == "cc")

    lock, port = claim_ports(1)
    log = tmp_path / "log"
    arguments = ["--data", tmp_path / "data", "--amqp", f"{HOST}:{port}", "--http", f"{HOST}:{port + 1000}"]
    with lock, log.open("wb") as output:
        node = subprocess.Popen(
            [sys.executable, "-P", "-m", "node", "serve", *arguments],
            env={**os.environ, "PYTHONPATH": str(tmp_path / "installed")}, cwd=tmp_path, stderr=output,
        )  # fmt: skip
        try:
            url = pika.URLParameters(f"amqp://guest:guest@{HOST}:{port}")
            connection = wait_for(lambda: _connected(url), READY_S_MAX)
            assert connection, log.read_text()
            with connection:
                channel = connection.channel()
                channel.queue_declare("from-a-wheel", durable=True)
                channel.basic_publish("", "from-a-wheel", b"hello")
                assert channel.basic_get("from-a-wheel", auto_ack=True)[2] == b"hello"
        finally:
            node.terminate()
            assert node.wait(READY_S_MAX) == 0
    assert ("the compiled codec is missing" in log.read_text()) == (compiler == "false")


def _connected(url: pika.URLParameters) -> pika.Connection | None:
    try:
        return pika.Connection(url)
    except pika.exceptions.AMQPConnectionError:
        return None
