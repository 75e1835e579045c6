"""No command takes an empty value or a repeated option, unless this file lists it."""

import argparse

import pytest

from tests.cli.all_commands import ROOT, commands

MAY_BE_EMPTY = {
    "bindings add": {"--key"},
    "bindings delete": {"--key"},
    "links add-bridge": {"--local-prefix", "--remote-prefix"},
    "links add-shovel": {"--from-key", "--to-key", "--to-exchange"},
    "mqtt publish": {"text"},
    "permissions set": {"--configure", "--write", "--read"},
    "publish": {"queue", "text"},
    "topic-permissions set": {"--write", "--read"},
    "users change": {"--tag"},
    "vhosts add": {"--description"},
}
SAMPLES = ("1", "1s", "a=1", "amqp://host", "2027-01-01T00:00")


def arguments(command: argparse.ArgumentParser) -> list[argparse.Action]:
    """Those with values, but for the settings of a node."""
    return [
        action
        for action in command._actions
        if action.nargs not in (0, argparse.PARSER) and not action.dest.startswith("setting_")
    ]


def valid_value(action: argparse.Action) -> str:
    if action.choices:
        return str(next(iter(action.choices)))
    for sample in SAMPLES:
        try:
            ROOT._get_value(action, sample)
        except argparse.ArgumentError:
            continue
        return sample
    return {"area": "raft", "level": "debug"}[action.dest]


def refusal(capsys: pytest.CaptureFixture[str], *words: str) -> str:
    try:
        ROOT.parse_args(words)
    except SystemExit as end:
        code = end.code
    else:
        return ""
    assert code == 2
    return capsys.readouterr().err


def test_every_argument_of_every_command_refuses_the_empty_text(capsys: pytest.CaptureFixture[str]) -> None:
    taken: dict[str, set[str]] = {}
    for command in commands():
        words, before = command.prog.split()[1:], []
        for action in arguments(command):
            line = [*words, *(action.option_strings[:1] or before), ""]
            if "is empty" not in refusal(capsys, *line):
                taken.setdefault(" ".join(words), set()).add(next(iter(action.option_strings), action.dest))
            if not action.option_strings:
                before.append(valid_value(action))
    assert taken == MAY_BE_EMPTY


def test_no_option_of_any_command_replaces_its_first_value(capsys: pytest.CaptureFixture[str]) -> None:
    for command in commands():
        for action in arguments(command):
            is_list = isinstance(action, argparse._AppendAction)
            if action.option_strings and not is_list and action.dest != "help_settings":
                first, last, value = action.option_strings[0], action.option_strings[-1], valid_value(action)
                line = [*command.prog.split()[1:], first, value, f"{last}={value}"]
                assert "is given twice" in refusal(capsys, *line), line


@pytest.mark.parametrize(
    "line",
    [
        "queues --vhost staging purge orders --vhost live",
        "--context staging purge orders --context live",
        "policies set short ^a max-length=1000 max-length=1",
    ],
)
def test_a_value_is_not_replaced_from_another_place(capsys: pytest.CaptureFixture[str], line: str) -> None:
    assert "is given twice" in refusal(capsys, *line.split())


def test_a_subcommand_does_not_hide_an_option_that_stands_before_it() -> None:
    for group in commands():
        options = {action.dest for action in group._actions if action.option_strings}
        for command in list(commands(group))[1:]:
            hiding = [
                action.dest
                for action in command._actions
                if action.dest in options and action.default is not argparse.SUPPRESS
            ]
            assert not hiding, command.prog


def test_the_last_flag_of_a_setting_counts_and_may_be_empty() -> None:
    assert ROOT.parse_args(["serve", "--mqtt", ":1883", "--mqtt", ""]).setting_mqtt == ""
