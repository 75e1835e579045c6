"""The help is short enough to read, and leads to every command and every setting."""

import re

import pytest

from node.cli.commands.registry import GROUPS
from node.cli.main import main
from node.config.settings import setting_names

SERVE_HELP_LINES_MAX = 150
FLAGS = {f"--{name.replace('_', '-')}" for name in setting_names()}


@pytest.fixture(autouse=True)
def _narrow_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")


def help_of(capsys: pytest.CaptureFixture[str], *words: str) -> str:
    with pytest.raises(SystemExit, match="0"):
        main(words)
    return capsys.readouterr().out


def test_each_command_stands_once_under_its_task(capsys: pytest.CaptureFixture[str]) -> None:
    sections = re.findall(r"(?m)^(\w.*):\n((?:  .*\n)+)", help_of(capsys, "--help"))
    listed = {title: re.findall(r"(?m)^  (\w[\w-]*)", lines) for title, lines in sections}
    assert listed.pop("options") == []
    assert listed == {
        title: [word for words in group.values() for word in words] for title, group in GROUPS.items()
    }


def test_help_of_serve_is_short_and_names_every_flag(capsys: pytest.CaptureFixture[str]) -> None:
    text = help_of(capsys, "serve", "--help")
    assert text.count("\n") <= SERVE_HELP_LINES_MAX
    assert max(map(len, text.splitlines())) <= 80
    assert set(text.split()) >= FLAGS


def test_every_setting_is_explained_on_request(capsys: pytest.CaptureFixture[str]) -> None:
    text = help_of(capsys, "serve", "--help-settings")
    assert set(re.findall(r"(?m)^  (--\S+) VALUE\n      \S", text)) == FLAGS


@pytest.mark.parametrize("word", ["ldap-lookup-base", "ldap_lookup_base", "WARREN_LDAP_LOOKUP_BASE", "LDAP"])
def test_setting_is_found_in_any_spelling(word: str, capsys: pytest.CaptureFixture[str]) -> None:
    text = help_of(capsys, "serve", "--help-settings", word)
    assert "--ldap-lookup-base VALUE" in text
    assert "--log-level" not in text


def test_word_that_no_setting_has_is_an_error(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["serve", "--help-settings", "frobnicate"])
    assert "no setting has the word 'frobnicate'" in capsys.readouterr().err
