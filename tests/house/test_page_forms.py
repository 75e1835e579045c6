"""The forms and changing buttons of the management page use the shared parts, and take part in their test."""

import re
from collections import Counter
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "page"
SOURCES = {str(file.relative_to(PAGE / "src")): file.read_text() for file in (PAGE / "src").rglob("*.tsx")}
NAMED = re.compile(r'<(?:\w*Form|FormDialog|ActionButton|ConfirmButton)\s+(?:key=\{.*?\}\s+)?name="([\w-]+)"')
CASE = re.compile(r'\b(?:looks|creates|edits|acts)\(\{\s*name: "([\w-]+)"')


def test_each_form_and_button_has_a_case() -> None:
    names = Counter(name for text in SOURCES.values() for name in NAMED.findall(text))
    cases = {name for file in (PAGE / "browser").rglob("*.ts") for name in CASE.findall(file.read_text())}
    assert set(names) == cases
    assert [name for name, uses in names.items() if uses > 1] == []
