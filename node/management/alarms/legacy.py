"""Finds the subjects in the texts of releases up to 1.1.0, which send and store nothing else."""

import ast
import re
import shlex
from contextlib import suppress
from typing import Final

from node.management.finding import Text, mention

_QUOTED_STRING: Final = r"""(?:'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")"""
_VHOST_MENTION: Final = re.compile(
    rf"the link {_QUOTED_STRING} of vhost (?P<link>{_QUOTED_STRING})(?P<stall>[^(]*) \(.*\)"
    rf"|(?:queue |(?<=, )){_QUOTED_STRING} of vhost (?P<queue>{_QUOTED_STRING})"
    rf"|user {_QUOTED_STRING}, who holds most in vhost (?P<user>{_QUOTED_STRING})"
    r"""|`warren (?P<command>(?:'[^']*'|"'"|[^'"`])*)`(?= \([\d,]+ (?:messages|MiB)\))""",
    re.DOTALL,
)
_VHOST_FLAG: Final = "--vhost="


def parse_text(full: str) -> Text:
    text = Text()
    for match in _VHOST_MENTION.finditer(full):
        kind = "link" if match["link"] else "user" if match["user"] else "queue"
        text += full[len(text.full) : match.start()]
        text += mention(kind, match[0], vhost=_vhost_of(match, kind), name="", public=match["stall"] or "")
    return text + full[len(text.full) :]


def _vhost_of(match: re.Match[str], kind: str) -> str:
    with suppress(SyntaxError, ValueError):
        if match["command"] is None:
            return str(ast.literal_eval(match[kind]))
        *flags, _queue = shlex.split(match["command"])
        return next((flag.removeprefix(_VHOST_FLAG) for flag in flags if flag.startswith(_VHOST_FLAG)), "/")
    return ""  # which nobody may enter
