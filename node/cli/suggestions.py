"""What somebody may have meant by a command or an option that `warren` does not have.

The tables of rabbitmqctl are imported only after a mistake, because every command loads this module.
"""

import difflib
import re
from collections.abc import Collection, Mapping, Sequence

lazy from node.cli.rabbitmq_tools.ctl import SHORT_OPTIONS
lazy from node.cli.rabbitmq_tools.ctl_commands import COMMANDS
lazy from node.cli.rabbitmq_tools.ctl_lists import LISTS

type CommandTree = Mapping[str, "CommandTree"]
"""Commands, each with its subcommands."""

SIMILARITY_MIN = 0.75
FOREIGN_SIMILARITY_MIN = 0.9
"""Commands of rabbitmqctl that do quite different things share most of their letters."""
SUGGESTIONS_MAX = 2
NOUN_QUALIFIERS = {"all", "user", "vhost", "mqtt", "web", "unresponsive"}
"""Words that only narrow a noun, as in `set_vhost_limits`."""
SYNONYMS = {
    **dict.fromkeys(("add", "create", "declare", "new", "set"), ("add", "create", "declare", "set")),
    **dict.fromkeys(("del", "delete", "remove", "rm"), ("delete", "clear")),
    **dict.fromkeys(("ls", "show", "get", "info"), ("show", "list")),
    "clear": ("purge", "delete"),
    "update": ("change", "set"),
}
"""A verb that a group of commands lacks -> those that it may have instead, the best first."""
FOREIGN_COMMAND_MAP = {
    **dict.fromkeys(("start", "run", "start_app"), "serve"),
    **dict.fromkeys(
        ("cluster_status", "ping", "report", "node_health_check", "wait", "await_startup"), "status"
    ),
    **dict.fromkeys(("change_password", "clear_password", "set_user_tags"), "users change"),
    "help": "--help",
    "version": "--version",
    "purge_queue": "purge",
    "await_online_nodes": "nodes",
    "join_cluster": "serve --seeds",
    "forget_cluster_node": "drain",
    "set_disk_free_limit": "serve --disk-free-bytes-min",
    "set_vm_memory_high_watermark": "serve --memory-bytes-max",
    "autocomplete": "completion",
    "set_log_level": "logs set",
    "enable_vhost_deletion_protection": "vhosts protect",
    "disable_vhost_deletion_protection": "vhosts unprotect",
    "list_operator_policies": "policies --operator",
    "set_operator_policy": "policies set --operator",
    "clear_operator_policy": "policies delete --operator",
    "stop": "",  # not `top`
}
"""Commands of rabbitmqctl and other programs whose counterpart does not follow from a verb and a noun. Empty: none."""


def suggest_commands(words: Sequence[str], tree: CommandTree, *, is_root: bool) -> list[str]:
    """The commands of `tree` that the first of `words` may stand for."""
    name = words[0].lower().replace("-", "_")
    if not is_root:
        meant = _subcommand(name, tree)
    elif name in FOREIGN_COMMAND_MAP:
        meant = FOREIGN_COMMAND_MAP[name]
    elif not (meant := _from_other_tools(name, tree) or _from_verb_and_noun([name, *words[1:2]], tree)):
        if below := [f"{group} {name}" for group in tree if name in tree[group]]:
            return below if len(below) <= SUGGESTIONS_MAX else []
        foreign = closest(name, [*_rabbitmqctl_commands(), *FOREIGN_COMMAND_MAP], FOREIGN_SIMILARITY_MIN)
        meant = closest(name, tree) or (foreign and _from_other_tools(foreign, tree))
    return [meant] if meant else []


def suggest_option(option: str, options: Collection[str]) -> str | None:
    """A short option is read as rabbitmqctl reads it."""
    name = SHORT_OPTIONS.get(option) or option.lstrip("-").lower().replace("_", "-")
    meant = closest(name, [each.removeprefix("--") for each in options if each.startswith("--")])
    return meant and f"--{meant}"


def closest(word: str, known: Collection[str], similarity_min: float = SIMILARITY_MIN) -> str | None:
    """The only one with the same letters, the same singular or the same beginning; else the most similar."""
    for fitting in (
        [each for each in known if sorted(each) == sorted(word)],
        [each for each in known if _singular(each) == _singular(word)],
        [each for each in known if each.startswith(word)],
        difflib.get_close_matches(word, known, n=1, cutoff=similarity_min),
        [each for each in known if word.startswith(f"{each}-")],
    ):
        if len(fitting) == 1:
            return fitting[0]
    return None


def _subcommand(verb: str, group: CommandTree) -> str | None:
    same = [each for each in (verb, *SYNONYMS.get(verb, ())) if each in group]
    return same[0] if same else closest(verb, group)


def _from_other_tools(name: str, tree: CommandTree) -> str | None:
    """What only Warren's rabbitmqctl can do is left to that."""
    meant = FOREIGN_COMMAND_MAP.get(name) or _from_verb_and_noun(name.split("_"), tree)
    return meant or (f"rabbitmqctl {name}" if name in _rabbitmqctl_commands() else None)


def _rabbitmqctl_commands() -> list[str]:
    return [*COMMANDS, *LISTS]


def _from_verb_and_noun(words: Sequence[str], tree: CommandTree) -> str | None:
    """`add_user` is `users add`."""
    verb, *nouns = words
    groups = {_singular(group): group for group in tree}
    for at in range(len(nouns)):
        if group := groups.get(_singular("-".join(nouns[at:]))):
            if verb in ("list", "ls"):
                return group
            subcommand = _subcommand(verb, tree[group])
            return subcommand and f"{group} {subcommand}"
        if nouns[at] not in NOUN_QUALIFIERS:
            break
    return None


def _singular(noun: str) -> str:
    return re.sub(r"ies$", "y", noun).removesuffix("s")
