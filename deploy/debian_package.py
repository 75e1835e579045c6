"""Build the Debian package from the image: `python deploy/debian_package.py warren:dev dist`.

Debian has no Python that is new enough, so the package brings the image's, with the same libraries and compiled parts.
They move to /usr/lib/warren, because /opt/python and /opt/warren may hold what an administrator has installed by hand.
deploy/debian/ has the package's own files.
"""

import argparse
import gzip
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from importlib.metadata import distributions
from pathlib import Path
from string import Template

from node import __version__

ROOT = Path(__file__).resolve().parents[1]
SOURCES = ROOT / "deploy/debian"
HOME = "usr/lib/warren"
MOVES = {"/opt/warren": f"/{HOME}", "/opt/python": f"/{HOME}/python"}
"""Folder in the image -> folder on a server."""
MOVED = re.compile("|".join(MOVES))
SCRIPTS = ("postinst", "prerm", "postrm")


def build(image: str, to: Path) -> Path:
    """Write the package into the directory, and return its file."""
    architecture = output("docker", "image", "inspect", "--format={{.Architecture}}", image)
    # GitHub would rename a file with the tilde of Debian's version in its name.
    package = to / f"warren_{__version__}_{architecture}.deb"
    with tempfile.TemporaryDirectory() as scratch:
        tree = Path(scratch)
        copy_program(image, tree)
        trim(tree / HOME)
        relocate(tree / HOME)
        compile_sources(tree)
        add_files(tree, architecture)
        output("chmod", "-R", "u+w,go-w,a+rX", tree)
        # SOURCE_DATE_EPOCH would change the times of the sources, which their bytecode records. Every tool reads gzip.
        pack = "env", "--unset=SOURCE_DATE_EPOCH", "dpkg-deb", "--root-owner-group", "-Zgzip", "-z6"
        output(*pack, "--build", tree, package)
    return package


def copy_program(image: str, tree: Path) -> None:
    (tree / HOME).parent.mkdir(parents=True)
    container = output("docker", "create", "--pull=never", image)
    try:
        for old, new in MOVES.items():
            output("docker", "cp", f"{container}:{old}", f"{tree}{new}")
        copy_terminals(container, tree / HOME / "python/share/terminfo")
    finally:
        output("docker", "rm", "--volumes", container)


def copy_terminals(container: str, terminfo: Path) -> None:
    """`warren top` needs them. The image links to those of its system, which Debian 13 keeps in another folder."""
    links = {link: link.readlink() for link in terminfo.iterdir()}
    (folder,) = {target.parent for target in links.values()}
    output("docker", "cp", f"{container}:{folder}/.", terminfo)
    for link, target in links.items():
        link.unlink()
        link.symlink_to(target.name)


def trim(home: Path) -> None:
    """Remove the libraries' commands, and GCC's runtime, which every Debian has. Only Python stays executable."""
    commands = [file for file in (home / "bin").iterdir() if not file.name.startswith("python")]
    runtime = [*home.glob("python/lib/libgcc_s.*"), *home.glob("python/conda-meta/libgcc-*")]
    for file in (*commands, *runtime, home / ".gitignore"):
        file.unlink()
    for file in home.rglob("*"):
        if file.is_file(follow_symlinks=False) and file.parent != home / "python/bin":
            file.chmod(0o644)


def relocate(home: Path) -> None:
    """Change each path that names a folder of the image. Python corrects those in bytecode when it loads it."""
    for file in home.rglob("*"):
        if file.is_symlink():
            target = moved(str(file.readlink()))
            file.unlink()
            folder = Path("/", HOME, file.parent.relative_to(home))
            file.symlink_to(os.path.relpath(target, folder) if target.startswith("/usr/") else target)
        elif file.is_file() and file.suffix != ".pyc":
            if file.suffix == ".so" and file.is_relative_to(home / "src"):
                output(Path(sys.executable).with_name("patchelf"), "--remove-rpath", file)
                continue
            text = file.read_bytes().decode("latin-1")
            if MOVED.search(text):
                file.write_bytes(
                    (moved_in_binary(text, file) if "\0" in text else moved(text)).encode("latin-1")
                )


def moved(text: str) -> str:
    return MOVED.sub(lambda found: MOVES[found[0]], text)


def moved_in_binary(text: str, file: Path) -> str:
    """Conda leaves zeros behind each string with its prefix, so such a string can grow, and nothing else moves."""

    def fill(found: re.Match[str]) -> str:
        string = moved(found[0].rstrip("\0"))
        if len(string) >= len(found[0]):
            sys.exit(f"debian_package: {file} has no room for the path {string}")
        return string.ljust(len(found[0]), "\0")

    return re.sub(f"(?:{MOVED.pattern})[^\0]*\0+", fill, text)


def compile_sources(tree: Path) -> None:
    """A command of root would otherwise write the missing bytecode, and a removal would leave that behind."""
    python = tree / HOME / "python/bin/python3"
    output(python, "-I", "-m", "compileall", "-q", "-j0", "-s", tree, "-p", "/", tree / HOME)


def add_files(tree: Path, architecture: str) -> None:
    def add(path: str, content: str | bytes, mode: int = 0o644) -> None:
        file = tree / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content.encode() if isinstance(content, str) else content)
        file.chmod(mode)

    def filled(name: str, **more: object) -> str:
        return Template((SOURCES / name).read_text()).substitute(facts, **more)

    maintainer, date = output("git", "-C", ROOT, "log", "-1", "--format=%an <%ae>%n%cD").splitlines()
    facts = {"version": debian_version(__version__), "maintainer": maintainer, "date": date}
    unit = (ROOT / "deploy/systemd/warren.service").read_text()
    add("usr/bin/warren", (SOURCES / "warren").read_text(), 0o755)
    add("usr/lib/systemd/system/warren.service", unit.replace("/opt/warren/bin/", "/usr/bin/"))
    add("usr/share/warren/warren.toml", (ROOT / "deploy/systemd/warren.toml").read_text())
    add("usr/share/doc/warren/copyright", filled("copyright", bundled="\n".join(bundled(tree))))
    add("usr/share/doc/warren/changelog.gz", gzip.compress(filled("changelog").encode(), 9, mtime=0))
    add("usr/share/lintian/overrides/warren", (SOURCES / "lintian-overrides").read_text())

    files = sorted(file for file in tree.rglob("*") if file.is_file(follow_symlinks=False))
    size_kib = sum(file.stat().st_size // 1024 + 1 for file in files)
    control = filled("control", architecture=architecture, size_kib=size_kib, glibc=glibc_needed(files))
    add("DEBIAN/control", control)
    add("DEBIAN/md5sums", "".join(f"{md5(file)}  {file.relative_to(tree)}\n" for file in files))
    for name in SCRIPTS:
        script = (SOURCES / name).read_text().replace(". ./common.sh\n", (SOURCES / "common.sh").read_text())
        add(f"DEBIAN/{name}", script, 0o755)


def debian_version(version: str) -> str:
    """One that dpkg sorts as pip does: 1.3.0~~dev0, 1.3.0~a1, 1.3.0~rc1, 1.3.0."""
    return re.sub(r"(?<=\d)(?=a|b|rc)", "~", version).replace(".dev", "~~dev")


def bundled(tree: Path) -> Iterator[str]:
    """For each part by others: its name, version and licence, and the folder with the licence's text."""
    for file in sorted((tree / HOME).glob("python/conda-meta/*.json")):
        record = json.loads(file.read_text())
        yield f"{record['name']} {record['version']}: {record['license']}"
        if (texts := tree / HOME / "python/share/licenses" / record["name"]).exists():  # SQLite needs none
            yield f"  /{texts.relative_to(tree)}"
    (libraries,) = (tree / HOME).glob("lib/*/site-packages")
    for library in sorted(distributions(path=[str(libraries)]), key=lambda each: each.name.lower()):
        if library.name == "warren-broker":
            continue
        texts = [
            each for each in library.files or () if re.search(r"(?i)dist-info/.*(licen|copying)", str(each))
        ]
        if not texts:
            sys.exit(f"debian_package: {library.name} has no text of its licence, so it cannot be shipped")
        licence = (
            library.metadata.get("License-Expression") or library.metadata.get("License") or "see the text"
        )
        yield f"{library.name} {library.version}: {licence.splitlines()[0]}"
        yield f"  /{libraries.relative_to(tree)}/{texts[0].parts[0]}"


def glibc_needed(files: list[Path]) -> str:
    """The newest version of glibc whose symbols a compiled file names."""
    contents = (file.read_bytes() for file in files)
    programs = (each for each in contents if each.startswith(b"\x7fELF"))
    return f"2.{max(int(minor) for each in programs for minor in re.findall(rb'\0GLIBC_2\.(\d+)', each))}"


def md5(file: Path) -> str:
    """For `dpkg --verify`."""
    return hashlib.md5(file.read_bytes(), usedforsecurity=False).hexdigest()


def output(*command: str | Path) -> str:
    """What a program prints. Its failure ends the build."""
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit(f"{done.stdout}debian_package: this failed: {' '.join(map(str, command))}")
    return done.stdout.strip()


def main() -> None:
    parser = argparse.ArgumentParser(description="Build the Debian package from an image of this checkout.")
    parser.add_argument("image", help="as `make image` builds it, such as warren:dev")
    parser.add_argument("to", type=Path, help="the directory for the file")
    options = parser.parse_args()
    options.to.mkdir(parents=True, exist_ok=True)
    print(build(options.image, options.to))


if __name__ == "__main__":
    main()
