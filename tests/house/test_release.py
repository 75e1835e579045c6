"""What a release says of itself is the same in every place: its version and its licence."""

import hashlib
import re
import runpy
import shutil
import subprocess
import tomllib
from itertools import pairwise
from pathlib import Path

import pytest
from packaging.version import Version

import node
from tests.compatibility.releases import NEWEST, RELEASES

ROOT = Path(__file__).parents[2]
RELEASE_FILE = r"(?:warren(?:_broker)?[-:_]|image\.tag=)(\d+\.\d+\.\d+(?:[.-]dev\.?\d+)?)"
VERSIONS = {
    "README.md": r"describes version \[(\S+)\]",
    "docs/getting-started.md": RELEASE_FILE,
    **{
        f"docs/operations/{page}.md": RELEASE_FILE
        for page in ("containers", "install", "kubernetes", "upgrade")
    },
    "deploy/docker/Dockerfile": r"image\.version=(\S+)",
    "deploy/helm/warren/Chart.yaml": r"(?m)^(?:appVersion|version): \"?([^\"\n]+)",
}
"""File -> where the version stands in it."""
LICENCES = {
    "deploy/docker/Dockerfile": "image.licenses=Apache-2.0",
    "deploy/helm/warren/Chart.yaml": "artifacthub.io/license: Apache-2.0",
}
APACHE_2_SHA256 = "cfc7749b96f63bd31c3c42b5c471bf756814053e847c10f3eb003417bc523d30"


@pytest.mark.parametrize("file", VERSIONS)
def test_version_is_that_of_the_program(file: str) -> None:
    """`node.__version__` is the source; a file that cannot read it repeats it. Helm spells 1.0.0.dev0 1.0.0-dev.0."""
    found = re.findall(VERSIONS[file], (ROOT / file).read_text())
    assert set(map(Version, found)) == {Version(node.__version__)}


@pytest.mark.skipif(not shutil.which("dpkg"), reason="needs dpkg")
def test_dpkg_sorts_the_versions_of_the_package_as_pip_does() -> None:
    convert = runpy.run_path(str(ROOT / "deploy/debian_package.py"))["debian_version"]
    versions = [
        "1.3.0",
        "1.3.0.dev0",
        "1.3.0a1",
        "1.3.0b2",
        "1.3.0rc1.dev0",
        "1.3.0rc1",
        "1.3.1.dev0",
        "1.10.0",
    ]
    for older, newer in pairwise(map(convert, sorted(versions, key=Version))):
        assert subprocess.call(["dpkg", "--compare-versions", older, "lt", newer]) == 0, (older, newer)


def test_changelog_begins_with_this_version_or_the_release_before() -> None:
    """Between two releases the program has a development version, so that it is not mistaken for either."""
    newest = Version(re.findall(r"(?m)^## \[(\d\S*)\]", (ROOT / "CHANGELOG.md").read_text())[0])
    present = Version(node.__version__)
    assert newest < present if present.is_devrelease else newest == present


def test_changelog_and_upgrade_page_name_the_releases() -> None:
    changelog = re.findall(r"(?m)^## \[(\d\S*)\]", (ROOT / "CHANGELOG.md").read_text())
    rows = re.findall(r"(?m)^\| (\d\S*) \| (\w{12}) \|", (ROOT / "docs/operations/upgrade.md").read_text())
    recorded = list(reversed(RELEASES))
    assert changelog in (recorded, [node.__version__, *recorded]), "a release cannot name its own commit"
    assert rows == [(release, RELEASES[release][:12]) for release in recorded]


def test_each_release_has_left_a_backup_and_the_last_one_its_surface() -> None:
    charts = {file.stem for file in (ROOT / "tests/helm/releases").iterdir()}
    backups = {folder.name for folder in (ROOT / "tests/golden/backups").iterdir()}
    surfaces = {file.stem for file in (ROOT / "tests/compatibility/surfaces").iterdir()}
    assert charts == surfaces == {NEWEST}
    assert set(RELEASES) - backups == {"0.1.0", "0.3.0"}, "only these took no backups"


def test_licence_is_the_official_text() -> None:
    """The text of the Apache License 2.0, as apache.org has it."""
    assert hashlib.sha256((ROOT / "LICENSE").read_bytes()).hexdigest() == APACHE_2_SHA256


def test_licence_is_named_where_packages_name_it() -> None:
    """The package, the image and the chart name the licence that LICENSE holds."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert (project["license"], project["license-files"]) == ("Apache-2.0", ["LICENSE"])
    assert [file for file, words in LICENCES.items() if words not in (ROOT / file).read_text()] == []
