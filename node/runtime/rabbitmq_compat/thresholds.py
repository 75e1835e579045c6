"""Translates the thresholds of RabbitMQ's alarms: `vm_memory_high_watermark` and `disk_free_limit`.

A value that cannot be read is left without effect, and logged.
"""

import re
from fractions import Fraction
from typing import Final

from node.config.settings import ConfigError
from node.runtime.processes.shares import MEMORY_BYTES_MIN
from node.runtime.rabbitmq_compat.conf_keys import ConfEntry, parse_size
from node.runtime.rabbitmq_compat.keys import Keys
from node.system.memory import usable_bytes
from node.system.memory_alarm import ALARM_SHARE

_MEMORY_WATERMARK_KEY: Final = "vm_memory_high_watermark"
_DISK_LIMIT_KEY: Final = "disk_free_limit"
_RATIO_PATTERN: Final = re.compile(r"([0-9]{0,3}\.?[0-9]{1,20})(%?)")


def translate_thresholds(keys: Keys, processes: int) -> None:
    """Raises ConfigError."""
    total_bytes = usable_bytes()
    if entry := keys.remaining.pop("total_memory_available_override_value", None):
        keys.put("memory_bytes_max", parse_size(entry), entry)
        total_bytes = parse_size(entry) or total_bytes
    if entry := keys.remaining.get(f"{_DISK_LIMIT_KEY}.absolute"):
        parse_size(entry)  # it keeps a disk from filling up, so a mistake stops the start
    if disk := _take_threshold(keys, _DISK_LIMIT_KEY, total_bytes):
        keys.put("disk_free_bytes_min", *disk)
    if memory := _take_threshold(keys, _MEMORY_WATERMARK_KEY, total_bytes):
        _translate_watermark(keys, *memory, total_bytes=total_bytes, bytes_min=processes * MEMORY_BYTES_MIN)


def _translate_watermark(
    keys: Keys, alarm_bytes: int, entry: ConfEntry, *, total_bytes: int, bytes_min: int
) -> None:
    """The alarm begins at a fixed share of the budget, so the budget is larger than the watermark."""
    wanted_bytes = round(alarm_bytes / ALARM_SHARE)
    budget_bytes = min(max(wanted_bytes, bytes_min), total_bytes)
    keys.put("memory_bytes_max", budget_bytes, entry)
    if budget_bytes != wanted_bytes:
        reason = "a node needs that much" if budget_bytes > wanted_bytes else "the rest is for consumers"
        begins_mib = int(budget_bytes * ALARM_SHARE) >> 20
        keys.notes.append(f"{entry.origin}: the memory alarm begins at {begins_mib} MiB: {reason}")


def _take_threshold(keys: Keys, key: str, total_bytes: int) -> tuple[int, ConfEntry] | None:
    """As in RabbitMQ, an Erlang term or a variable goes before the keys, and the absolute key before the other."""
    entries = [each for each in keys.entries if each.key in (key, f"{key}.absolute", f"{key}.relative")]
    entries.sort(key=lambda each: 2 if each.name != each.key else each.key.endswith(".absolute"))
    if not entries or (threshold_bytes := _bytes_of(entries[-1], total_bytes)) is None:
        return None
    del keys.remaining[entries[-1].key]
    return threshold_bytes, entries[-1]


def _bytes_of(entry: ConfEntry, total_bytes: int) -> int | None:
    """A watermark without a kind is relative, unless it is a size, which RABBITMQ_VM_MEMORY_HIGH_WATERMARK may be."""
    is_relative = entry.key.endswith(".relative")
    if (match := _RATIO_PATTERN.fullmatch(entry.value)) and (
        is_relative or entry.key == _MEMORY_WATERMARK_KEY
    ):
        ratio = Fraction(match[1]) / (100 if match[2] else 1)
        if is_relative or ratio < 100:
            return int(ratio * total_bytes)
    try:
        return None if is_relative else parse_size(entry)
    except ConfigError:
        return None
