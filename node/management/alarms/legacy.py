"""Takes out of an alarm what it says about virtual hosts that its reader may not enter.

It works on the text, because that is all that a peer of release 1.0 sends, or that a process leaves when it runs out of
memory. So an alarm names a tenant's things only in the forms below, which tests/management/test_alarm_privacy.py takes
from the alarms themselves.
"""

import re
import shlex
from collections.abc import Collection
from typing import Any, Final

_QUOTED_STRING: Final = r"""(?:'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")"""
_VHOST_MENTION: Final = re.compile(
    rf"the link {_QUOTED_STRING} of vhost (?P<link>{_QUOTED_STRING})(?P<stall>[^(]*) \(.*\)"
    rf"|(?:queue |(?<=, )){_QUOTED_STRING} of vhost (?P<queue>{_QUOTED_STRING})"
    rf"|user {_QUOTED_STRING}, who holds most in vhost (?P<user>{_QUOTED_STRING})"
    r"""|`warren (?P<command>(?:'[^']*'|"'"|[^'"`])*)`(?= \([\d,]+ (?:messages|MiB)\))""",
    re.DOTALL,
)
_VHOST_FLAG: Final = "--vhost="


def with_visible_alarms(row: dict[str, Any], vhosts: Collection[str] | None) -> dict[str, Any]:
    """The status or the row of a node, for a reader of these virtual hosts. None: of all."""
    if vhosts is None or not row.get("alarms"):
        return row
    quoted = set(map(repr, vhosts))
    alarms = [
        alarm | {"text": _VHOST_MENTION.sub(lambda mention: _redact_mention(mention, quoted), alarm["text"])}
        for alarm in row["alarms"]
    ]
    return row | {"alarms": alarms}


def _redact_mention(mention: re.Match[str], quoted_vhosts: Collection[str]) -> str:
    if mention["command"] is not None:
        *flags, _queue = shlex.split(mention["command"])
        named = [flag.removeprefix(_VHOST_FLAG) for flag in flags if flag.startswith(_VHOST_FLAG)]
        kind, vhost = "queue", repr(named[0] if named else "/")
    else:
        kind = next(each for each in ("link", "queue", "user") if mention[each])
        vhost = mention[kind]
    return mention[0] if vhost in quoted_vhosts else f"a {kind} of another vhost{mention['stall'] or ''}"
