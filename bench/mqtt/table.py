"""The table of the part on MQTT."""

from bench.clusters import BASELINE, WARREN
from bench.comparison import Results, Series
from bench.mqtt.brokers import MOSQUITTO, RABBITMQ
from bench.mqtt.loads import FLEET, LOADS, REPLAY
from bench.tables import Table, with_spread


def mqtt_table(results: Results) -> Table:
    rows = [
        (load.name, title, figure)
        for load in LOADS
        if load.name in results
        for figure, title in load.figures.items()
    ]
    if FLEET in results and any(runs := results[FLEET][WARREN].runs):
        devices = (
            f"{runs[0]['devices']:,.0f} idle devices with a keep alive of {runs[0]['keep_alive_s']:.0f} s"
        )
        rows += [
            (FLEET, f"{devices}: RSS for each, KiB", "device_kib"),
            (FLEET, "the same: CPU, % of a core", "core_percent"),
            (FLEET, "the same: time to connect and subscribe, s", "joined_s"),
            (FLEET, "the same: longest pause of another client, ms", "pause_ms"),
        ]
    if REPLAY in results and any(runs := results[REPLAY][WARREN].runs):
        retained = (
            f"a wildcard delivers {runs[0]['delivered']:,.0f} of {runs[0]['stored']:,.0f} retained messages"
        )
        rows += [
            (REPLAY, f"{retained}: s", "seconds"),
            (REPLAY, "the same: growth of RSS, MiB", "growth_mib"),
        ]
    has_baseline = any(BASELINE in each for each in results.values())
    brokers = (WARREN, *[BASELINE] * has_baseline, MOSQUITTO, RABBITMQ)
    return [["workload", *brokers]] + [
        [title, *(with_spread(results[name].get(broker, Series()), figure) for broker in brokers)]
        for name, title, figure in rows
    ]
