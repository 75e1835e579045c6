"""A real S3 server on this machine: MinIO, from the PATH or from conda-forge.

`python3.15 tests/backup/s3_server.py` installs it into a cache. That needs only the standard library.
"""

import contextlib
import os
import shutil
import socket
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "warren", "minio")
ABSENT = "there is no S3 server: put minio on the PATH, or run python3.15 tests/backup/s3_server.py"
BUCKET = "backups"
READY_S_MAX = 60
ISOLATION = {
    "AWS_EC2_METADATA_DISABLED": "true",
    **dict.fromkeys(("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG"), os.devnull),
    "no_proxy": "*",
}
"""With these, a client looks for credentials neither in this user's files nor at a metadata address."""


def find() -> str | None:
    return shutil.which("minio") or shutil.which("minio", path=CACHE / "bin")


@contextlib.contextmanager
def s3_server(directory: Path) -> Iterator[dict[str, str]]:
    """Run a server that has the bucket BUCKET. Gives the variables that lead a client to it, and nowhere else."""
    with socket.socket() as reserved:
        # The server can bind the port too, and meanwhile Linux gives it to nobody who asks for any port.
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        yield from _serve(directory, f"127.0.0.1:{reserved.getsockname()[1]}")


def _serve(directory: Path, address: str) -> Iterator[dict[str, str]]:
    (directory / "data" / BUCKET).mkdir(parents=True)
    settings = {
        "ROOT_USER": "warren",
        "ROOT_PASSWORD": "a/secret+of=a-test",
        "UPDATE": "off",
        "BROWSER": "off",
    }
    with (directory / "log").open("wb") as log:
        server = subprocess.Popen(
            [str(find()), "server", "--quiet", "--address", address, str(directory / "data")],
            env={"HOME": str(directory), **{f"MINIO_{name}": value for name, value in settings.items()}},
            stdin=subprocess.DEVNULL, stdout=log, stderr=log,
        )  # fmt: skip
    try:
        deadline = time.monotonic() + READY_S_MAX
        while not _is_ready(address):
            assert server.poll() is None and time.monotonic() < deadline, (directory / "log").read_text()
            time.sleep(0.05)
        yield {
            "AWS_ENDPOINT_URL": f"http://{address}",
            "AWS_ENDPOINT_URL_S3": "",
            "AWS_ACCESS_KEY_ID": settings["ROOT_USER"],
            "AWS_SECRET_ACCESS_KEY": settings["ROOT_PASSWORD"],
            "AWS_SESSION_TOKEN": "",
            **ISOLATION,
        }
    finally:
        server.kill()
        server.wait()


def _is_ready(address: str) -> bool:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        opener.open(f"http://{address}/minio/health/cluster", timeout=2).close()
    except urllib.error.HTTPError as error:
        error.close()
        return False
    except OSError:
        return False
    return True


if __name__ == "__main__" and not find():
    options = ("--yes", "--quiet", "--prefix", str(CACHE), "--override-channels", "--channel", "conda-forge")
    subprocess.run(["micromamba", "create", *options, "minio-server"], check=True)
