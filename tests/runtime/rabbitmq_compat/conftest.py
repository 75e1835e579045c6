"""A folder that stands for the file system of a container."""

import os
from pathlib import Path

import pytest

from node.config.settings import Config
from node.runtime.rabbitmq_compat.settings import load_settings


class Container:
    """Files, mounts and variables of a container, and the settings that a node has in it."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root = root
        self._monkeypatch = monkeypatch
        (root / "dev/shm").mkdir(parents=True)
        self.write("proc/self/mountinfo", "")
        # It makes the folder, as deploy/docker/make-data.c does.
        helper = f'#!/bin/sh\nIFS=/; mkdir -p "{root}/var/lib/rabbitmq/$*/warren"\n'
        self.write("usr/local/libexec/warren-make-data", helper).chmod(0o755)

    def write(self, name: str, text: str | bytes) -> Path:
        file = self.root / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(text if isinstance(text, bytes) else text.encode())
        return file

    def mount(self, name: str, mode: str = "rw") -> None:
        if not (self.root / name).exists():
            (self.root / name).mkdir(parents=True)
        with (self.root / "proc/self/mountinfo").open("a") as table:
            table.write(f"40 30 8:1 /somewhere /{name} {mode},relatime - ext4 /dev/sda1 rw\n")

    def load(self, conf: str | None = None, file: Path | None = None, **variables: str) -> Config:
        if conf is not None:
            self.write("etc/rabbitmq/rabbitmq.conf", conf)
        for name, value in {"WARREN_IN_IMAGE": "1", **variables}.items():
            self._monkeypatch.setenv(name, value)
        return load_settings(file, {}, self.root)


@pytest.fixture
def container(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Container:
    for name in [name for name in os.environ if name.startswith(("WARREN_", "RABBITMQ_"))]:
        monkeypatch.delenv(name)
    return Container(tmp_path, monkeypatch)
