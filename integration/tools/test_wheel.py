"""The package, as a wheel and from a git URL: it has every file of the program, and a node starts from it alone."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import urllib.request
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import takewhile
from pathlib import Path

import pytest

from integration.harness import claim_ports

ROOT = Path(__file__).parents[2]
PACKAGES = ("node", "cluster", "pytest_warren")
PAGE = "node/management/http/page_files"
BUILT = (".so", ".c", ".pyc")


def files_of_the_program() -> set[str]:
    """All files of the packages but those that a build makes."""
    found = [file for package in PACKAGES for file in (ROOT / package).rglob("*") if file.is_file()]
    return {str(file.relative_to(ROOT)) for file in found if not _is_built(file)}


def _is_built(file: Path) -> bool:
    """A node that is killed while it writes bytecode leaves a file with another suffix."""
    return file.suffix in BUILT or file.parent.name == "__pycache__"


def copy_sources(directory: Path) -> Path:
    """What a build needs, with the page as it is built now."""
    copy = directory / "source"
    for package in PACKAGES:
        shutil.copytree(
            ROOT / package, copy / package, ignore=shutil.ignore_patterns("__pycache__", "*.so", "*.c")
        )
    for name in ("pyproject.toml", "README.md", "LICENSE", "setup.py"):
        shutil.copy(ROOT / name, copy)
    return copy


def copy_with_an_older_page(directory: Path) -> Path:
    """The sources of its page were written after the page was built."""
    copy = copy_sources(directory)
    (copy / PAGE).mkdir(exist_ok=True)
    (copy / PAGE / "index.html").write_text("old")
    os.utime(copy / PAGE / "index.html", (0, 0))
    (copy / "page").mkdir()
    (copy / "page/package.json").touch()
    return copy


def build_packages(copy: Path, tools: Path) -> Path:
    """The step of a build that makes the page, with only these programs on the PATH."""
    command = [sys.executable, "setup.py", "--quiet", "build_py", "--build-lib", "built"]
    subprocess.run(command, cwd=copy, env={**os.environ, "PATH": str(tools)}, check=True)
    return copy / "built"


@contextmanager
def dev(command: list[str], home: Path, nodes: int, **variables: str) -> Iterator[str]:
    """Run `warren dev`, and give what it prints when it is ready."""
    lock, port = claim_ports(nodes)
    ports = [f"--amqp-port={port}", f"--http-port={port + 1000}", f"--cluster-port={port + 2000}"]
    command = [*command, "dev", f"--nodes={nodes}", *ports]
    with (
        lock,
        subprocess.Popen(
            command, cwd=home, env=os.environ | variables, stdout=subprocess.PIPE, text=True
        ) as process,
    ):
        try:
            yield "".join(takewhile(lambda line: not line.startswith("Ctrl-C"), process.stdout))
        finally:
            process.terminate()


def test_build_replaces_a_page_that_is_older_than_its_sources(tmp_path: Path) -> None:
    copy = copy_with_an_older_page(tmp_path)
    npm = tmp_path / "npm"
    npm.write_text(f'#!/bin/sh\n[ "$1" = ci ] || echo new >../{PAGE}/index.html\n')
    npm.chmod(0o755)
    built = build_packages(copy, tools=tmp_path)
    packed = {str(file.relative_to(built)) for file in built.rglob("*") if file.is_file()}
    assert {name for name in files_of_the_program() - packed if not name.startswith(PAGE)} == set()
    assert {file.name: file.read_text() for file in (built / PAGE).iterdir()} == {"index.html": "new\n"}


def test_source_package_keeps_its_page_whatever_the_times_of_its_files(tmp_path: Path) -> None:
    copy = copy_with_an_older_page(tmp_path)
    (copy / "PKG-INFO").touch()
    assert (build_packages(copy, tools=tmp_path) / PAGE / "index.html").read_text() == "old"


@pytest.mark.parametrize("has_older_page", [False, True])
def test_dev_prints_no_address_of_a_page_that_was_not_built(tmp_path: Path, has_older_page: bool) -> None:
    """Without npm the build succeeds, and `warren dev` says what to do."""
    copy = copy_with_an_older_page(tmp_path)
    if not has_older_page:
        shutil.rmtree(copy / PAGE)
    built = build_packages(copy, tools=tmp_path)
    with dev([sys.executable, "-P", "-m", "node"], tmp_path, 1, PYTHONPATH=str(built)) as welcome:
        assert "\npage     not built: install npm" in welcome


@pytest.fixture(scope="module")
def compiler(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """Variables for a build without optimization, which would be most of its time."""
    script = tmp_path_factory.mktemp("compiler") / "cc"
    script.write_text(f'#!/bin/sh\nexec {shutil.which("cc")} "$@" -O0 -g0\n')
    script.chmod(0o755)
    return {"CC": str(script)}


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory, compiler: dict[str, str]) -> Path:
    """The source package and the wheel, by the steps of `make release`. These kill a cluster of the wheel."""
    to = tmp_path_factory.mktemp("dist")
    parts = ["source", "wheels", "checksums", "--to", to]
    subprocess.run(
        [sys.executable, ROOT / "deploy/release.py", *parts], env=os.environ | compiler, check=True
    )
    subprocess.run(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=to, check=True)
    return to


@pytest.mark.long
def test_wheel_has_every_file_of_the_program(release: Path) -> None:
    with zipfile.ZipFile(next(release.glob("*.whl"))) as content:
        names = {name for name in content.namelist() if name.split("/")[0] in PACKAGES and name[-1] != "/"}
    assert {name for name in names if not name.endswith(BUILT)} == files_of_the_program()


@pytest.mark.long
@pytest.mark.parametrize("source", ["whl", "tar.gz", "git"])
def test_fresh_environment_has_cluster_page_and_fixture(
    tmp_path: Path, release: Path, compiler: dict[str, str], source: str
) -> None:
    """Needs the registries of pip and npm. The git URL installs what is committed.

    The files of a release are installed with no program on the PATH, so without a compiler or npm.
    """
    venv = tmp_path / "venv/bin"
    subprocess.run([sys.executable, "-m", "venv", venv.parent], check=True)
    (package,) = [f"git+{ROOT.as_uri()}"] if source == "git" else release.glob(f"*.{source}")
    tools = compiler if source == "git" else {"PATH": str(venv)}
    (constraints,) = release.glob("*-constraints.txt")
    subprocess.run(
        [venv / "pip", "install", "--quiet", "-c", constraints, package, "pytest"],
        env=os.environ | tools,
        check=True,
    )
    with dev([str(venv / "warren")], tmp_path, 3) as welcome:
        with urllib.request.urlopen(re.findall(r"(?m)^page +(http\S+)", welcome)[0] + "/main.js") as page:
            assert page.headers.get_content_type() == "text/javascript"
        lines = re.findall(r"(?m)^  (.* --url .*)", welcome)
        outputs = [subprocess.check_output(shlex.split(line), text=True) for line in lines]
        assert outputs[2].split()[-1] == "hi"
        status = subprocess.check_output(
            [venv / "warren", "status", *re.findall(r"(--url) (\S+)", lines[0])[0]], text=True
        )
        assert "slow_transport" not in status
    log = (tmp_path / "warren-data/n1/warren.log").read_text()
    assert ("the compiled codec is missing" in log) == (source == "tar.gz")
    if source == "tar.gz":
        checked = check_kill(venv / "warren")
        assert checked.returncode == 0, checked.stderr
    (tmp_path / "test_it.py").write_text("def test_it(warren): assert warren.port")
    subprocess.run([venv / "pytest", "--quiet", "test_it.py"], cwd=tmp_path, check=True)


@pytest.mark.long
def test_kill_check_fails_a_program_that_loses_its_data() -> None:
    forgetful = f'rm -rf data; exec {shlex.quote(sys.executable)} -m node "$0"'
    checked = check_kill("/bin/sh", "-c", forgetful)
    assert checked.returncode == 1
    assert "the 0 messages that came back" in checked.stderr


def check_kill(*command: str | Path) -> subprocess.CompletedProcess[str]:
    lock, port = claim_ports(12)
    with lock:
        script = [sys.executable, ROOT / "deploy/kill_check.py", f"--port={port}"]
        return subprocess.run([*script, "--", *command], capture_output=True, text=True)
