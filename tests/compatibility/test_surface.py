"""Each command, setting and Helm value of the last release works, or has its step in the changelog."""

import os
import re
from pathlib import Path
from unittest import mock

import pytest

from node.cli.main import main
from node.config.settings import ConfigError, load
from tests.compatibility.releases import NEWEST, ROOT
from tests.compatibility.removals import REMOVALS
from tests.compatibility.surface import DECLARED, SERVED, declared, offered, recorded, removed


def refusal(file: Path | None = None, **variables: str) -> str:
    """Why a node would not start with these settings. Empty: it would."""
    with mock.patch.dict(os.environ, variables, clear=True):
        try:
            load(file, {})
        except ConfigError as error:
            return str(error)
    return ""


@pytest.mark.parametrize("name", REMOVALS)
def test_removal_was_offered_and_has_its_step_in_the_changelog(name: str) -> None:
    """A row of a table has the change on the left, and the step on the right."""
    assert any(re.search(REMOVALS[name], line) for line in recorded())
    changelog = (ROOT / "CHANGELOG.md").read_text().partition(f"## [{NEWEST}]")[0]
    assert re.search(rf"(?m)^\| [^|]*`{re.escape(name)}`[^|]* \| \S[^|]* \|$", changelog)


def test_each_kind_of_promise_is_recorded_and_checked() -> None:
    assert {line.split()[0] for line in recorded()} == {*DECLARED, *SERVED, "value"}


def test_only_announced_commands_settings_helm_values_alarms_and_log_areas_are_gone() -> None:
    assert offered(*DECLARED) - declared(ROOT) == removed(*DECLARED)


def test_only_announced_values_of_settings_are_refused() -> None:
    refused = set()
    for line in offered("value"):
        name, _, value = line.removeprefix("value ").partition("=")
        if refusal(**{name: value}):
            refused.add(line)
    assert refused == removed("value")


def test_removed_setting_is_refused_in_each_source(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "warren.toml"
    for line in sorted(removed("setting")):
        name = line.removeprefix("setting ")
        file.write_text(f'{name} = "1"')
        assert f"there is no setting {name!r}" in refusal(file)
        for variable in (f"WARREN_{name.upper()}", f"warren_{name}"):
            assert refusal(**{variable: "1"}).startswith(f"{variable}: there is no such setting")
        flag = f"--{name.replace('_', '-')}"
        with pytest.raises(SystemExit, match="2"):
            main(["serve", "--check", flag, "1"])
        assert flag in capsys.readouterr().err
