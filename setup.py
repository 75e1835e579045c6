"""Build the management page with the package, as when pip installs from a git URL. pyproject.toml has the rest."""

import shutil
import subprocess
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

SOURCES = Path("page")
BUILT = Path("node/management/http/page_files")


class BuildWithPage(build_py):
    """Builds the page before the files of the packages are collected."""

    def run(self) -> None:
        """A node works without its page, so a failure is a warning here; `warren dev` repeats it."""
        # An editable installation gets its page from `make page`.
        if not self.editable_mode and not is_page_current():
            try:
                build_page()
            except (OSError, subprocess.CalledProcessError) as error:
                self.warn(f"the management page was not built, which needs npm and its registry: {error}")
        super().run()


def is_page_current() -> bool:
    """Whether the page was built after the last change of its sources."""
    index = BUILT / "index.html"
    if Path("PKG-INFO").exists():  # a source package, whose times are those of its unpacking
        return index.exists()
    sources = [*SOURCES.glob("package*.json"), *SOURCES.glob("src/**/*")]
    return index.exists() and all(file.stat().st_mtime <= index.stat().st_mtime for file in sources)


def build_page() -> None:
    """Do what `make page` does. An outdated page is removed in any case: it may not fit the API."""
    shutil.rmtree(BUILT, ignore_errors=True)
    BUILT.mkdir()  # setuptools may have listed it as a package, which must then exist even if npm fails
    for arguments in (
        ["ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"],
        ["run", "build"],
    ):
        subprocess.run(["npm", *arguments], cwd=SOURCES, check=True)  # noqa: S603, S607 - the user's npm


setup(cmdclass={"build_py": BuildWithPage})
