"""Writes the commands of `warren` that a text recommends, so that a shell hands each name to them as it is."""

import json
import shlex
from collections.abc import Mapping, Sequence
from typing import Any


def warren_command(
    verb: str,
    *names: str,
    vhost: str = "/",
    values: Mapping[str, Any] | None = None,
    options: Sequence[str] = (),
) -> str:
    """`verb` is Warren's own words, such as "replay --drop". `values` follow the names, as NAME=VALUE.

    Empty if it cannot be typed: a terminal shows control characters only escaped, and JSON lacks some types.
    """
    try:
        operands = [*names, *[f"{key}={_as_typed(value)}" for key, value in (values or {}).items()]]
    except TypeError, ValueError:
        return ""
    words = [] if vhost == "/" else [f"--vhost={vhost}"]
    if any(each.startswith("-") for each in operands):
        words += [*options, "--", *operands]
    else:
        words += [*operands, *options]
    line = shlex.join(["warren", *verb.split(), *words])
    return line if line.isprintable() else ""


def _as_typed(value: Any) -> str:
    """The command line reads a value as JSON if it can, and else as a text."""
    if isinstance(value, str):
        try:
            json.loads(value)
        except ValueError, RecursionError:
            return value
    return json.dumps(value, allow_nan=False, ensure_ascii=False)
