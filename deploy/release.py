"""Build the files of a release in dist/: `make release`. CONTRIBUTING.md says where each is published.

The compiled parts and the management UI are optional in an ordinary build. A release must have them, so the wheel is
installed and checked. Each wheel, image and package must also pass kill_check.py, on the machine that has built it.
"""

import argparse
import contextlib
import gzip
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import debian_package
from lock import CONSTRAINTS, environment

from node import __version__

ROOT = Path(__file__).resolve().parents[1]
PYTHON = "3.15"
NAME = f"warren-{__version__}"
IMAGES = {"warren:dev": f"warren:{__version__}", "warren:dev-root": f"warren:{__version__}-root"}
UV = (sys.executable, "-m", "uv", "--quiet")
KILL_CHECK = (sys.executable, ROOT / "deploy/kill_check.py")
CHECK = """\
import importlib, sys
from node.management.http.page import Page
assert "/index.html" in Page().paths, "the management UI is missing"
for module in sys.argv[1:]:
    importlib.import_module(module)
"""


@dataclass(frozen=True, slots=True)
class Release:
    """Args: to: the directory for the files."""

    to: Path

    @property
    def source_file(self) -> Path:
        return self.to / f"warren_broker-{__version__}.tar.gz"

    @property
    def image_file(self) -> Path:
        machine = os.uname().machine
        return self.to / f"{NAME}-image{'' if machine == 'x86_64' else f'-{machine}'}.tar.gz"

    def source(self) -> None:
        """The source package. It has the built management UI, so installing it needs no npm."""
        run("make", "--no-print-directory", "page")
        run(*UV, "build", "--sdist", "--no-build-isolation", "--python", sys.executable, "-o", self.to)

    def wheels(self) -> None:
        """The manylinux wheel for this architecture, from the source package."""
        project = tomllib.loads((ROOT / "pyproject.toml").read_text())
        compiled = [each["name"] for each in project["tool"]["setuptools"]["ext-modules"]]
        self.constraints()
        with tempfile.TemporaryDirectory() as scratch:
            locked = "--build-constraints", ROOT / "requirements.lock"
            run(*UV, "build", "--wheel", "--python", PYTHON, *locked, "-o", scratch, self.source_file)
            repair = sys.executable, "-m", "auditwheel", "repair", "--strip", "--wheel-dir", self.to
            run(*repair, *Path(scratch).glob("*.whl"))
            (wheel,) = self.to.glob(f"*-cp{PYTHON.replace('.', '')}-*_{os.uname().machine}.whl")
            tools = Path(scratch, "venv/bin")
            run(*UV, "venv", "--no-project", "--python", PYTHON, tools.parent)
            run(*UV, "pip", "install", "--no-build", "--python", tools / "python", "-c", CONSTRAINTS, wheel)
            run(tools / "python", "-P", "-c", CHECK, *compiled)
            run(*KILL_CHECK, tools / "warren")

    def constraints(self) -> None:
        """The versions of the dependencies, which the manual gives to pip with the wheel."""
        shutil.copyfile(ROOT / CONSTRAINTS, self.to / f"{NAME}-constraints.txt")

    def images(self) -> None:
        """Both images in one archive for `docker load`."""
        run("make", "--no-print-directory", "image")
        for built, tag in IMAGES.items():
            run("docker", "tag", built, tag)
            run(*KILL_CHECK, "--image", tag)
        with tempfile.TemporaryDirectory() as scratch, gzip.open(self.image_file, "wb", 6) as packed:
            run("docker", "save", "--output", f"{scratch}/image.tar", *IMAGES.values())
            with Path(scratch, "image.tar").open("rb") as archive:
                shutil.copyfileobj(archive, packed)

    def deb(self) -> None:
        """The Debian package. It must install without a network on the bare Debian that the image starts from."""
        run("make", "--no-print-directory", "image")
        package = debian_package.build("warren:dev", self.to)
        (base,) = re.findall(r"(?m)^ARG BASE=(\S+)", (ROOT / "deploy/docker/Dockerfile").read_text())
        name = f"warren-package-check-{os.getpid()}"
        with contextlib.ExitStack() as stack:
            run("docker", "create", "--name", name, "--network=none", base, "dpkg", "--install", package.name)
            stack.callback(run, "docker", "rm", name)
            run("docker", "cp", package, f"{name}:/")
            run("docker", "start", "--attach", name)
            changes = 'CMD ["warren", "serve"]', "USER warren", "WORKDIR /var/lib/warren"
            run("docker", "commit", *(f"--change={each}" for each in changes), name, name)
            stack.callback(run, "docker", "rmi", name)
            run(*KILL_CHECK, "--image", name)

    def chart(self) -> None:
        """The Helm chart."""
        run("helm", "package", ROOT / "deploy/helm/warren", "--destination", self.to)

    def site(self) -> None:
        """The manual, for any web server."""
        run(sys.executable, ROOT / "deploy/build_site.py")
        renamed = f"--transform=s/^html/{NAME}-site/"
        run("tar", "-czf", self.to / f"{NAME}-site.tar.gz", renamed, "-C", ROOT / "build/site", "html")

    def sbom(self) -> None:
        """Bills of materials for the management UI's bundle, and for the directory's wheels, packages and images.

        That of a file names its SHA-256. A wheel's includes the dependencies that the constraints select.
        """
        self._scan("file:page/package-lock.json", f"{NAME}-ui", "warren-ui", __version__)
        for wheel in self.to.glob("*.whl"):
            with tempfile.TemporaryDirectory() as scratch:
                shutil.unpack_archive(wheel, scratch, "zip")
                shutil.copyfile(ROOT / CONSTRAINTS, Path(scratch, "requirements.txt"))
                self._scan(f"dir:{scratch}", wheel.stem, wheel.name, f"sha256:{sha256(wheel)}")
        for package in self.to.glob("*.deb"):
            with tempfile.TemporaryDirectory() as scratch:
                run("dpkg-deb", "--extract", package, scratch)
                self._scan(f"dir:{scratch}", package.stem, package.name, f"sha256:{sha256(package)}")
        if (archive := self.image_file).exists():
            run(
                "docker", "load", "--input", archive
            )  # Syft reads no archive of two images; both have the same files
            stem = archive.name.removesuffix(".tar.gz")
            self._scan(f"docker:{IMAGES['warren:dev']}", stem, archive.name, f"sha256:{sha256(archive)}")

    def _scan(self, source: str, stem: str, name: str, version: str) -> None:
        named = "--source-name", name, "--source-version", version
        output = f"cyclonedx-json={self.to / stem}.cdx.json"
        catalogers = "-file,+conda-meta-cataloger"  # the image's Python and its OpenSSL are packages of conda
        run("syft", "scan", source, *named, "--select-catalogers", catalogers, "--output", output)

    def checksums(self) -> None:
        """SHA256SUMS, for `sha256sum --check`."""
        lines = [f"{sha256(file)}  {file.name}\n" for file in sorted(self.to.glob("warren*"))]
        (self.to / "SHA256SUMS").write_text("".join(lines))


PARTS: dict[str, tuple[Callable[[Release], None], tuple[str, ...]]] = {
    "source": (Release.source, ("npm",)),
    "wheels": (Release.wheels, ("cc",)),
    "constraints": (Release.constraints, ()),
    "images": (Release.images, ("docker",)),
    "deb": (Release.deb, ("docker", "dpkg-deb", "git")),
    "chart": (Release.chart, ("helm",)),
    "site": (Release.site, ()),
    "sbom": (Release.sbom, ("syft",)),
    "checksums": (Release.checksums, ()),
}
"""In the order in which they are built, each with the programs that it needs."""


def sha256(file: Path) -> str:
    with file.open("rb") as content:
        return hashlib.file_digest(content, "sha256").hexdigest()


def run(*command: str | Path) -> None:
    """Run a program in the checkout. Its failure ends the build."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"  # auditwheel calls patchelf
    variables = environment() | {"PATH": path, "SYFT_CHECK_FOR_APP_UPDATE": "false"}
    if subprocess.run(command, cwd=ROOT, env=variables, check=False).returncode:
        sys.exit(f"release: this failed: {' '.join(map(str, command))}")


def main() -> None:
    """Build all parts into an emptied directory, or add the named ones to it."""
    parser = argparse.ArgumentParser(description="Build the files of a release.")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {', '.join(PARTS)} (all)")
    parser.add_argument("--to", type=Path, default=ROOT / "dist", help="the directory for the files (dist)")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no part is called {', '.join(sorted(unknown))}")
    parts = [name for name in PARTS if name in (options.parts or PARTS)]
    if missing := sorted({each for name in parts for each in PARTS[name][1] if not shutil.which(each)}):
        sys.exit(f"release: install {', '.join(missing)}, or name only the parts that need none of them")
    release = Release(options.to.resolve())
    release.to.mkdir(parents=True, exist_ok=True)
    if not options.parts:
        for file in release.to.glob("warren*"):
            file.unlink()
    for name in parts:
        print(f"== {name}", flush=True)
        PARTS[name][0](release)
    print(*sorted(file.name for file in release.to.glob("[!.]*")), sep="\n")


if __name__ == "__main__":
    main()
