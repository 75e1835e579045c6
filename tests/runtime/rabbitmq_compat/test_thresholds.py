"""The thresholds of the alarms, in each way to write them, on a machine with 8 GB."""

import pytest

from node.config.settings import Config
from node.runtime.processes.shares import check_shares
from node.runtime.rabbitmq_compat import thresholds
from node.system.memory import Reusable, Usage
from node.system.memory_alarm import MemoryAlarm
from tests.runtime.rabbitmq_compat.conftest import Container

ABSOLUTE = "vm_memory_high_watermark.absolute"
RELATIVE = "vm_memory_high_watermark.relative"
FLAGS = "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"
VARIABLE = "RABBITMQ_VM_MEMORY_HIGH_WATERMARK"
GB = 1000**3


@pytest.fixture(autouse=True)
def machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(thresholds, "usable_bytes", lambda: 8 * GB)


def has_alarm(config: Config, used_bytes: int) -> bool:
    alarm = MemoryAlarm(
        config.memory_bytes_max,
        usage=lambda: Usage(used_bytes, 0, 0),
        reclaim=Reusable,
        process_limit=lambda _: 0,
    )
    return alarm.poll() is not None


@pytest.mark.parametrize(
    ("conf", "variables", "watermark_bytes"),
    [
        (f"{ABSOLUTE} = 2GB", {}, 2 * GB),
        (f"{ABSOLUTE} = 512MiB", {}, 512 << 20),
        (f"{RELATIVE} = 0.5", {}, 4 * GB),
        (f"{RELATIVE} = 0.8", {}, 64 * GB // 10),
        (f"{ABSOLUTE} = 1GB\n{RELATIVE} = 0.5", {}, GB),
        (f"{RELATIVE} = 0.5\ntotal_memory_available_override_value = 2GB", {}, GB),
        (f"{ABSOLUTE} = 1GB", {FLAGS: "-rabbit vm_memory_high_watermark 0.25"}, 2 * GB),
        ("", {FLAGS: '-rabbit vm_memory_high_watermark {absolute,"3GB"}'}, 3 * GB),
        ("", {FLAGS: "-rabbit vm_memory_high_watermark {relative,0.25}"}, 2 * GB),
        ("", {VARIABLE: "25%"}, 2 * GB),
        ("", {VARIABLE: "1024MiB"}, 1 << 30),
        ("", {VARIABLE: "1000000000"}, GB),
    ],
)
def test_memory_alarm_begins_at_the_watermark(
    container: Container, conf: str, variables: dict[str, str], watermark_bytes: int
) -> None:
    config = container.load(conf, None, **variables)
    assert [has_alarm(config, watermark_bytes + more) for more in (-2, 2)] == [False, True]


@pytest.mark.parametrize(
    ("conf", "processes", "budget_bytes"),
    [
        (f"{RELATIVE} = 0.95", 1, 8 * GB),
        (f"{ABSOLUTE} = 64GB", 1, 8 * GB),
        (f"{RELATIVE} = 0", 1, 128 << 20),
        (f"{ABSOLUTE} = 256MB", 4, 512 << 20),
    ],
)
def test_watermark_that_a_node_cannot_have_is_moved_and_named(
    container: Container, conf: str, processes: int, budget_bytes: int
) -> None:
    config = container.load(conf, WARREN_PROCESSES=str(processes))
    check_shares(config, processes)
    assert config.memory_bytes_max == budget_bytes
    assert f"the memory alarm begins at {budget_bytes * 4 // 5 >> 20} MiB" in config.notes[0]


@pytest.mark.parametrize(
    ("conf", "flags", "free_bytes"),
    [
        ("disk_free_limit.relative = 1.5", "", 12 * GB),
        ("disk_free_limit.absolute = 1GB\ndisk_free_limit.relative = 1.5", "", GB),
        ("disk_free_limit.absolute = 1GB", "-rabbit disk_free_limit 2147483648", 2 << 30),
        ("", '-rabbit disk_free_limit "50MB"', 50_000_000),
        ("", "-rabbit disk_free_limit {mem_relative,1.0}", 8 * GB),
    ],
)
def test_disk_free_limit(container: Container, conf: str, flags: str, free_bytes: int) -> None:
    assert container.load(conf, None, **{FLAGS: flags}).disk_free_bytes_min == free_bytes


@pytest.mark.parametrize(
    "line",
    [
        f"{ABSOLUTE} = 1,5GB",
        f"{RELATIVE} = 2GB",
        "disk_free_limit.relative = -1",
        "default_consumer_prefetch = many",
        "prometheus.return_per_object_metrics = yes",
        "mqtt.prefetch = -1",
    ],
)
def test_wrong_value_with_which_0_4_0_started_is_named_and_stops_nothing(
    container: Container, line: str
) -> None:
    (note,) = container.load(line, RABBITMQ_ENABLED_PLUGINS="rabbitmq_mqtt").notes
    assert note.endswith(f"no effect in Warren: {line.split(maxsplit=1)[0]}")
