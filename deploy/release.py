"""Build the files of a release in dist/: `make release`. CONTRIBUTING.md says where each is published.

The compiled parts and the management UI are optional in an ordinary build. A release must have them, so each wheel is
installed and checked.
"""

import argparse
import gzip
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from lock import CONSTRAINTS, environment

from node import __version__

ROOT = Path(__file__).resolve().parents[1]
PYTHONS = ("3.11", "3.12", "3.13", "3.14")
NAME = f"warren-{__version__}"
IMAGES = {"warren:dev": f"warren:{__version__}", "warren:dev-root": f"warren:{__version__}-root"}
UV = (sys.executable, "-m", "uv", "--quiet")
CHECK = """\
import importlib, sys
from node.management.http.page import Page
assert "/index.html" in Page().paths, "the management UI is missing"
for module in sys.argv[1:]:
    importlib.import_module(module)
"""


@dataclass(frozen=True, slots=True)
class Release:
    """Args: to: the directory for the files; pythons: versions that get a wheel."""

    to: Path
    pythons: tuple[str, ...]

    @property
    def source_file(self) -> Path:
        return self.to / f"warren_broker-{__version__}.tar.gz"

    @property
    def image_file(self) -> Path:
        return self.to / f"{NAME}-image.tar.gz"

    def source(self) -> None:
        """The source package. It has the built management UI, so installing it needs no npm."""
        run("make", "--no-print-directory", "page")
        run(*UV, "build", "--sdist", "--no-build-isolation", "--python", sys.executable, "-o", self.to)

    def wheels(self) -> None:
        """A manylinux wheel for each Python, from the source package. uv finds or downloads the interpreters."""
        project = tomllib.loads((ROOT / "pyproject.toml").read_text())
        compiled = [each["name"] for each in project["tool"]["setuptools"]["ext-modules"]]
        self.constraints()
        for python in self.pythons:
            print(f"   Python {python}", flush=True)
            with tempfile.TemporaryDirectory() as scratch:
                locked = "--build-constraints", ROOT / "requirements.lock"
                run(*UV, "build", "--wheel", "--python", python, *locked, "-o", scratch, self.source_file)
                repair = sys.executable, "-m", "auditwheel", "repair", "--strip", "--wheel-dir", self.to
                run(*repair, *Path(scratch).glob("*.whl"))
                (wheel,) = self.to.glob(f"*-cp{python.replace('.', '')}-*_{os.uname().machine}.whl")
                installed = (
                    "run",
                    "--isolated",
                    "--no-project",
                    "--no-build",
                    "--python",
                    python,
                    "--with-requirements",
                    CONSTRAINTS,
                    "--with",
                    wheel,
                )
                run(*UV, *installed, "python", "-P", "-c", CHECK, *compiled)

    def constraints(self) -> None:
        """The versions of the dependencies, which the manual gives to pip with the wheel."""
        shutil.copyfile(ROOT / CONSTRAINTS, self.to / f"{NAME}-constraints.txt")

    def images(self) -> None:
        """Both images in one archive for `docker load`."""
        run("make", "--no-print-directory", "image")
        for built, tag in IMAGES.items():
            run("docker", "tag", built, tag)
        with tempfile.TemporaryDirectory() as scratch, gzip.open(self.image_file, "wb", 6) as packed:
            run("docker", "save", "--output", f"{scratch}/image.tar", *IMAGES.values())
            with Path(scratch, "image.tar").open("rb") as archive:
                shutil.copyfileobj(archive, packed)

    def chart(self) -> None:
        """The Helm chart."""
        run("helm", "package", ROOT / "deploy/helm/warren", "--destination", self.to)

    def site(self) -> None:
        """The manual, for any web server."""
        run(sys.executable, ROOT / "deploy/build_site.py")
        renamed = f"--transform=s/^html/{NAME}-site/"
        run("tar", "-czf", self.to / f"{NAME}-site.tar.gz", renamed, "-C", ROOT / "build/site", "html")

    def sbom(self) -> None:
        """Bills of materials in CycloneDX: the packages in the image, and those in the management UI's bundle."""
        for part, source in (
            ("image", f"docker:{IMAGES['warren:dev']}"),
            ("ui", "file:page/package-lock.json"),
        ):
            named = "--source-name", f"warren-{part}", "--source-version", __version__
            output = f"cyclonedx-json={self.to / NAME}-{part}.cdx.json"
            run("syft", "scan", source, *named, "--select-catalogers", "-file", "--output", output)

    def checksums(self) -> None:
        """SHA256SUMS, for `sha256sum --check`."""
        lines = []
        for file in sorted(self.to.glob("warren*")):
            with file.open("rb") as content:
                lines.append(f"{hashlib.file_digest(content, 'sha256').hexdigest()}  {file.name}\n")
        (self.to / "SHA256SUMS").write_text("".join(lines))


PARTS: dict[str, tuple[Callable[[Release], None], tuple[str, ...]]] = {
    "source": (Release.source, ("npm",)),
    "wheels": (Release.wheels, ("cc",)),
    "constraints": (Release.constraints, ()),
    "images": (Release.images, ("docker",)),
    "chart": (Release.chart, ("helm",)),
    "site": (Release.site, ()),
    "sbom": (Release.sbom, ("syft",)),
    "checksums": (Release.checksums, ()),
}
"""In the order in which they are built, each with the programs that it needs."""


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
    parser.add_argument(
        "--python", action="append", help=f"a version that gets a wheel ({', '.join(PYTHONS)})"
    )
    parser.add_argument("--to", type=Path, default=ROOT / "dist", help="the directory for the files (dist)")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no part is called {', '.join(sorted(unknown))}")
    parts = [name for name in PARTS if name in (options.parts or PARTS)]
    if missing := sorted({each for name in parts for each in PARTS[name][1] if not shutil.which(each)}):
        sys.exit(f"release: install {', '.join(missing)}, or name only the parts that need none of them")
    release = Release(options.to.resolve(), tuple(options.python or PYTHONS))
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
