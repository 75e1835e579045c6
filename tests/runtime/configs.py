"""The configuration of a node in a temporary directory."""

from pathlib import Path
from typing import Any

from node.config.settings import Config, load


def config_of(path: Path, **settings: Any) -> Config:
    return load(None, {"name": "a", "data": str(path / "data"), **settings})
