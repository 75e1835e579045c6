"""The loads of the part on MQTT."""

from dataclasses import dataclass

from bench.generator import Settings

SIZE = 64
DEVICES = 100_000
KEEP_ALIVE_S = 60
RETAINED = 100_000


@dataclass(slots=True, frozen=True)
class Load:
    """Traffic for the generator, and the `figure` by which the brokers are compared."""

    name: str
    title: str
    settings: Settings
    figure: str = "cpu_us"


CLEAN = tuple(
    load
    for qos in (0, 1)
    for load in (
        Load(
            f"mqtt-full{qos}",
            f"QoS {qos}, full speed: CPU, µs a delivery",
            {"qos": qos},
        ),
        Load(f"mqtt-steady{qos}", f"QoS {qos}, 900 a second: the same", {"qos": qos, "rate": 900}),
        Load(
            f"mqtt-fan{qos}",
            f"QoS {qos}, one to 1,000: the same",
            {"qos": qos, "consumers": 1000, "window": 1},
        ),
    )
)
KEPT = tuple(
    Load(
        f"mqtt-kept{pairs}",
        title,
        {"qos": 1, "kept": 1, "producers": pairs, "consumers": pairs, "window": window},
        "rate",
    )
    for pairs, window, title in (
        (1, 500, "a kept session on three nodes, QoS 1: messages a second"),
        (30, 100, "30 kept sessions, each with a publisher: the same"),
    )
)
FLEET = "mqtt-fleet"
REPLAY = "mqtt-replay"
NAMES = (*(load.name for load in (*CLEAN, *KEPT)), FLEET, REPLAY)
