"""Declares, fills and drains queues with the load generator."""

from bench import generator
from bench.clusters import Warren
from bench.generator import Figures, Settings

SMALL: Settings = {"size": 128, "window": 2000, "prefetch": 2000, "ack": 200}


def fill(cluster: Warren, name: str, count: int, **more: str | int | float) -> Figures:
    """Publish exactly so many messages of 128 B, without consumers."""
    settings: Settings = {**SMALL, "consumers": 0, "name": name, "count": count, "seconds": 3600, **more}
    return generator.run("traffic", cluster.hosts, settings, timeout_s=3600)


def drain(cluster: Warren, name: str, count: int, **more: str | int | float) -> Figures:
    """Consume exactly so many."""
    settings: Settings = {**SMALL, "producers": 0, "name": name, "count": count, "seconds": 3600, **more}
    return generator.run("traffic", cluster.hosts, settings, timeout_s=3600)


def set_up(cluster: Warren, name: str, **more: str | int | float) -> None:
    """Declare queues."""
    generator.run("setup", cluster.hosts, {"name": name, **more})
