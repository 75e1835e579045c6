"""Finds settings that have slipped into a table of the TOML file.

In TOML, each line below `[oauth_scope_aliases]` belongs to that table, also one that somebody appends to the file.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final, get_origin

from node.config.model import Config

_TABLES: Final = [
    "peers",
    *[name for name, field in Config.model_fields.items() if get_origin(field.annotation) is dict],
]


def misplaced_table(from_file: Mapping[str, object]) -> str | None:
    """The fault of a file that has sections, such as `[cluster]`. It repeats no value, since any may be a secret."""
    for name, value in from_file.items():
        if isinstance(value, dict) and name not in _TABLES:
            return f"[{name}] begins a table, but the file has no sections: write each setting as a line of its own"
    return None


def slipped_settings(from_file: Mapping[str, object], settings: Collection[str]) -> Iterator[str]:
    """These are no errors, because a node, a role or a parameter of a provider may have the name of a setting."""
    for table in _TABLES:
        entries = from_file.get(table)
        if isinstance(entries, dict) and (names := [name for name in entries if name in settings]):
            yield (
                f"the table [{table}] has {', '.join(names)}, which is no setting there: "
                "if it is meant as one, move it above the first table"
            )
