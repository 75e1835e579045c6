"""The images that the machines import, as archives: none is pulled."""

import hashlib
import io
import json
import platform
import re
import shutil
import subprocess
import tarfile
from pathlib import Path

from integration.kubernetes.programs import Missing

PAUSE = "localhost/pause:1"


def save(image: str, archive: Path) -> None:
    """Write an image of the container engine. Raises Missing if it has none of this name."""
    result = subprocess.run(["docker", "save", "--output", archive, image], capture_output=True, text=True)
    if result.returncode != 0:
        raise Missing(f"the image {image} is needed, which `make image` builds: {result.stderr.strip()}")


def write_pause(archive: Path) -> None:
    """Write the image that holds the namespaces of a pod: this machine's `sleep` with its libraries."""
    sleep = shutil.which("sleep")
    assert sleep is not None
    libraries = re.findall(r"/\S+", subprocess.run(["ldd", sleep], capture_output=True, text=True).stdout)
    layer = _tar({path.lstrip("/"): Path(path).read_bytes() for path in (sleep, *libraries)})
    config = {
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine()),
        "os": "linux",
        "config": {"Entrypoint": [sleep, "infinity"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [PAUSE], "Layers": ["layer.tar"]}]
    described = {"config.json": json.dumps(config).encode(), "manifest.json": json.dumps(manifest).encode()}
    archive.write_bytes(_tar({"layer.tar": layer, **described}))


def _tar(files: dict[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o755
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
