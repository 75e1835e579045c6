"""The table of the part on MQTT."""

from bench.clusters import WARREN
from bench.comparison import Results, Series, ratios
from bench.generator import Figures
from bench.goals import judged
from bench.mqtt.loads import CLEAN, CORE_PERCENT_GOAL, DEVICE_KIB_GOAL, FLEET, KEPT, REPLAY, Load
from bench.tables import Table, number, with_spread

HEADER = ["workload", "Warren", "beside", "its figure", "ratio", "goal", "result"]


def mqtt_table(results: Results) -> Table:
    table = [HEADER]
    for load in (*CLEAN, *KEPT):
        if load.name in results:
            table += _load_rows(load, results[load.name])
    for name, rows in ((FLEET, _fleet_rows), (REPLAY, _replay_rows)):
        for figures in results[name][WARREN].runs if name in results else []:
            table += rows(figures)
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


def _fleet_rows(figures: Figures) -> Table:
    devices = f"{figures['devices']:,.0f} idle devices with a keep alive of {figures['keep_alive_s']:.0f} s"
    return [
        _at_most(f"{devices}: RSS for each, KiB", figures["device_kib"], DEVICE_KIB_GOAL),
        _at_most("the same: CPU, % of a core", figures["core_percent"], CORE_PERCENT_GOAL),
        ["the same: time until all are connected and subscribed, s", number(figures["joined_s"])],
        ["the same: longest round trip of another client meanwhile, ms", number(figures["pause_ms"])],
    ]


def _replay_rows(figures: Figures) -> Table:
    return [
        [
            f"a wildcard over {figures['stored']:,.0f} retained messages: delivered",
            number(figures["delivered"]),
        ],
        ["the same: time, s", number(figures["seconds"])],
        ["the same: growth of RSS, MiB", number(figures["growth_mib"])],
    ]


def _at_most(title: str, value: float, goal: float) -> list[str]:
    return [title, number(value), "", "", "", f"≤ {goal:g}", "met" if value <= goal else "missed"]
