"""The modules of the management page form layers, as page/README.md says."""

import re
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2] / "page/src"
RELATIVE_IMPORT = re.compile(r"""\b(?:from|import)[\s(]*["'](\.[^"']*)["']""")


@cache
def imports() -> dict[Path, list[Path]]:
    """Those of types and those by `import()` count."""
    return {
        file.relative_to(SOURCE): [
            module_at(file.parent / each) for each in RELATIVE_IMPORT.findall(file.read_text())
        ]
        for file in SOURCE.rglob("*.ts*")
    }


def module_at(path: Path) -> Path:
    files = [Path(f"{path}{end}") for end in ("", ".ts", ".tsx", "/index.ts", "/index.tsx")]
    return next(filter(Path.is_file, files)).resolve().relative_to(SOURCE)


def test_imports_form_no_circle() -> None:
    assert Path("app.tsx") in imports()[Path("main.tsx")]
    TopologicalSorter(imports()).prepare()  # raises with the modules of a circle


def test_folders_import_only_those_below_them() -> None:
    folders = re.findall(r"(?m)^\| `(\w+)/` \|", (SOURCE.parent / "README.md").read_text())

    def depth(file: Path) -> int:
        return folders.index(file.parts[0]) if len(file.parts) > 1 else -1

    assert [
        f"{file} imports {each}"
        for file, found in imports().items()
        for each in found
        if depth(each) < depth(file)
    ] == []
