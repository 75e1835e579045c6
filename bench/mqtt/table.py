"""The table of the part on MQTT."""

from bench.clusters import WARREN
from bench.comparison import Results, Series, ratios
from bench.generator import Figures
from bench.goals import judged
from bench.mqtt.brokers import MOSQUITTO
from bench.mqtt.loads import CLEAN, CORE_PERCENT_GOAL, DEVICE_KIB_GOAL, FLEET, KEPT, REPLAY, Load
from bench.tables import Table, number, with_spread

HEADER = ["workload", "Warren", "beside", "its figure", "ratio", "goal", "result"]


def mqtt_table(results: Results) -> Table:
    table = [HEADER]
    for load in (*CLEAN, *KEPT):
        if load.name in results:
            table += _load_rows(load, results[load.name])
    if FLEET in results and results[FLEET][WARREN].runs:
        table += _fleet_rows(results[FLEET])
    if REPLAY in results and results[REPLAY][WARREN].runs:
        table += _replay_rows(results[REPLAY][WARREN].runs[0])
    return [row + [""] * (len(HEADER) - len(row)) for row in table]


def _load_rows(load: Load, brokers: dict[str, Series]) -> Table:
    """A row for each rival."""
    ours, rows = brokers[WARREN], []
    for rival, theirs in brokers.items():
        if rival == WARREN:
            continue
        measured = ratios(ours, theirs, load.figure)
        verdict = (
            judged(measured, load.goals[rival], is_ceiling=load.figure != "rate")
            if rival in load.goals
            else [with_spread(measured, "ratio")]
        )
        rows.append(["", "", rival, with_spread(theirs, load.figure), *verdict])
    first, *others = rows or [[]]
    return [[load.title, with_spread(ours, load.figure), *first[2:]], *others]


def _fleet_rows(brokers: dict[str, Series]) -> Table:
    (ours,) = brokers[WARREN].runs
    devices = f"{ours['devices']:,.0f} idle devices with a keep alive of {ours['keep_alive_s']:.0f} s"
    rows = []
    for title, figure, goal in (
        (f"{devices}: RSS for each, KiB", "device_kib", DEVICE_KIB_GOAL),
        ("the same: CPU, % of a core", "core_percent", CORE_PERCENT_GOAL),
        ("the same: time until all are connected and subscribed, s", "joined_s", None),
        ("the same: longest round trip of another client meanwhile, ms", "pause_ms", None),
    ):
        beside = [MOSQUITTO, number(brokers[MOSQUITTO].median(figure))] if MOSQUITTO in brokers else ["", ""]
        verdict = [] if goal is None else [f"Warren ≤ {goal}", "met" if ours[figure] <= goal else "missed"]
        rows.append([title, number(ours[figure]), *beside, "", *verdict])
    return rows


def _replay_rows(figures: Figures) -> Table:
    return [
        [
            f"a wildcard over {figures['stored']:,.0f} retained messages: delivered",
            number(figures["delivered"]),
        ],
        ["the same: time, s", number(figures["seconds"])],
        ["the same: growth of RSS, MiB", number(figures["growth_mib"])],
    ]
