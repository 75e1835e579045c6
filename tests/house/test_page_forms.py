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


def files_with(pattern: str) -> list[str]:
    return sorted(name for name, text in SOURCES.items() if re.search(pattern, text))


def test_only_the_shared_parts_make_forms_dialogs_and_actions() -> None:
    """Any other would need no name, and so no case. The button for single sign-on only leaves the page."""
    assert files_with(r"<form\b") == ["components/form.tsx"]
    assert files_with(r"<dialog\b") == ["components/confirm-dialog.tsx", "components/form-dialog.tsx"]
    assert files_with(r"\buseAction\(") == [
        "components/action-button.tsx",
        "components/form.tsx",
        "pages/login.tsx",
    ]


def test_each_name_is_written_out() -> None:
    """A computed name would hide its form from the test above. These parts only pass one on."""
    unnamed = r'<(?:Form|EditForm|FormDialog|ActionButton|ConfirmButton)\s(?!\s*(?:key=\{.*?\}\s+)?name=")'
    assert files_with(unnamed) == [
        "components/confirm-button.tsx",
        "components/edit-form.tsx",
        "components/form-dialog.tsx",
        "pages/admin/users/grant-form.tsx",
    ]
