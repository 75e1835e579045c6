"""The loads of the part on MQTT."""

from dataclasses import dataclass

from bench.generator import Settings

SIZE = 64
DEVICES = 100_000
KEEP_ALIVE_S = 60
RETAINED = 100_000
CPU_TITLE = "the same: CPU, µs a delivery"


@dataclass(slots=True, frozen=True)
class Load:
    """Traffic for the generator. `figures`: those by which the brokers are compared, each with the title of its row."""

    name: str
    figures: dict[str, str]
    settings: Settings
    has_rabbitmq: bool = True


SENSORS: Settings = {"producers": 1000, "wildcard": 1, "window": 1, "qos": 1, "warmup": 1}
"""Each device has a topic of its own, and waits until its message has arrived."""
TELEMETRY = (
    Load(
        "mqtt-devices1000",
        {
            "p50_ms": "1,000 devices to one wildcard, QoS 1, each once a second: p50, ms",
            "p99_ms": "the same: p99, ms",
            "cpu_us": CPU_TITLE,
        },
        {**SENSORS, "rate": 1000},
        has_rabbitmq=False,
    ),
    Load(
        "mqtt-devices",
        {"rate": "1,000 devices at full speed: messages a second", "cpu_us": CPU_TITLE},
        SENSORS,
        has_rabbitmq=False,
    ),
)
PAIRS = Load(
    "mqtt-pairs500",
    {"rate": "500 pairs of devices at full speed: messages a second", "cpu_us": CPU_TITLE},
    {**SENSORS, "producers": 500, "consumers": 500, "wildcard": 0},
    has_rabbitmq=False,
)
KEPT_TELEMETRY = Load(
    "mqtt-devices-kept",
    {"rate": "1,000 devices on three nodes to one kept session: messages a second", "cpu_us": CPU_TITLE},
    {**SENSORS, "kept": 1},
)
CLEAN = tuple(
    load
    for qos in (0, 1)
    for load in (
        Load(
            f"mqtt-full{qos}",
            {"cpu_us": f"QoS {qos}, full speed: CPU, µs a delivery"},
            {"qos": qos},
        ),
        Load(
            f"mqtt-steady{qos}", {"cpu_us": f"QoS {qos}, 900 a second: the same"}, {"qos": qos, "rate": 900}
        ),
        Load(
            f"mqtt-fan{qos}",
            {"cpu_us": f"QoS {qos}, one to 1,000: the same"},
            {"qos": qos, "consumers": 1000, "window": 1},
        ),
    )
)
KEPT = tuple(
    Load(
        f"mqtt-kept{pairs}",
        {"rate": title},
        {"qos": 1, "kept": 1, "producers": pairs, "consumers": pairs, "window": window},
    )
    for pairs, window, title in (
        (1, 500, "a kept session on three nodes, QoS 1: messages a second"),
        (30, 100, "30 kept sessions, each with a publisher: the same"),
    )
)
KEPT_FANOUT = Load(
    "mqtt-kept-fan",
    {"rate": "one publisher to 100 kept sessions: deliveries a second"},
    {"qos": 1, "kept": 1, "consumers": 100, "window": 20},
)
FLEET = "mqtt-fleet"
REPLAY = "mqtt-replay"
LOADS_BY_NODES = {1: (*TELEMETRY, PAIRS, *CLEAN), 3: (KEPT_TELEMETRY, *KEPT, KEPT_FANOUT)}
LOADS = tuple(load for loads in LOADS_BY_NODES.values() for load in loads)
NAMES = (*(load.name for load in LOADS), FLEET, REPLAY)
