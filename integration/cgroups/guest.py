"""Runs a command in a guest whose kernel has cgroup v2. It boots in seconds, and needs neither root nor KVM.

The guest has one slow processor, and no network but its loopback. It sees the host's files, but cannot change them.
Its temporary directory is an empty disk.
"""

import compileall
import contextlib
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from integration.cgroups.kernel import NoGuest, find_kernel

ROOT = Path(__file__).parents[2]
INIT = Path(__file__).with_name("init.sh")
MEMORY_BYTES = 4 << 30
DISK_BYTES = 16 << 30
"""The host gives both only as far as they are used."""
SHARED_MEMORY = Path("/dev/shm")
"""For the memory of the guest, which a disk would have to write back."""
POLL_S = 0.1
CONSOLE_CHARACTERS_MAX = 4000


class GuestFailed(Exception):
    """The guest ended before its command, or took too long."""


def run_in_guest(command: Sequence[str], *, timeout_s: float, writable: Sequence[Path] = ()) -> int:
    """Print the command's output as it comes, and return its exit code.

    Args:
        writable: directories of the host that the command may write to.
    """
    kernel = find_kernel()
    for package in ("node", "cluster"):  # or each node would compile them again
        compileall.compile_dir(ROOT / package, quiet=2)
    with tempfile.TemporaryDirectory(prefix="guest-") as name:
        exchange = Path(name)
        _prepare(exchange, command, writable)
        with _booted(kernel, exchange) as guest:
            return _follow(guest, exchange, timeout_s)


def _prepare(exchange: Path, command: Sequence[str], writable: Sequence[Path]) -> None:
    """Leave there what `init.sh` reads."""
    (exchange / "tmp").mkdir()
    (exchange / "output").touch()
    (exchange / "writable").write_text("".join(f"{each.resolve()}\n" for each in (exchange, *writable)))
    passed = {name: value for name, value in os.environ.items() if name.startswith(("TEST_", "PYTHON"))}
    variables = {
        **passed,
        **dict.fromkeys(("TMPDIR", "HOME"), exchange / "tmp"),
        "PATH": os.environ["PATH"],
        "PYTHONUNBUFFERED": "1",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    words = ["env", *(f"{name}={value}" for name, value in variables.items()), *command]
    (exchange / "command").write_text(f"cd {shlex.quote(os.getcwd())} && exec {shlex.join(words)}\n")
    with (exchange / "disk").open("wb") as disk:
        disk.truncate(DISK_BYTES)
    options = "nodiscard,lazy_itable_init=1,lazy_journal_init=1"
    try:
        subprocess.run(["/sbin/mkfs.ext4", "-q", "-m0", "-Tlargefile", "-E", options, disk.name], check=True)
    except FileNotFoundError as error:
        raise NoGuest("a guest needs mkfs.ext4, of the package e2fsprogs") from error


@contextlib.contextmanager
def _booted(kernel: str, exchange: Path) -> Iterator[subprocess.Popen[bytes]]:
    """The guest also ends if this process is killed."""
    arguments = [
        f"mem={MEMORY_BYTES >> 20}M", f"ubd0={exchange}/disk", f"uml_dir={exchange}", "con=null", "con0=null,fd:1",
        "rootfstype=hostfs", "rootflags=/", "ro", "quiet", f"init={INIT}", f"exchange={exchange}",
    ]  # fmt: skip
    with (exchange / "console").open("wb") as console:
        guest = subprocess.Popen(
            ["setpriv", "--pdeathsig", "TERM", kernel, *arguments],
            env={"PATH": os.environ["PATH"], "TMPDIR": str(SHARED_MEMORY)},
            cwd=exchange, stdin=subprocess.DEVNULL, stdout=console, stderr=console, start_new_session=True,
        )  # fmt: skip
    try:
        yield guest
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(guest.pid, signal.SIGKILL)  # each process of the guest is one of the host
        guest.wait()


def _follow(guest: subprocess.Popen[bytes], exchange: Path, timeout_s: float) -> int:
    deadline = time.monotonic() + timeout_s
    with (exchange / "output").open(errors="replace") as output:
        while guest.poll() is None and time.monotonic() < deadline:
            has_ended = (exchange / "code").exists()
            sys.stdout.write(output.read())
            sys.stdout.flush()
            if has_ended:
                return int((exchange / "code").read_text())
            time.sleep(POLL_S)
    what = f"took more than {timeout_s:.0f} s" if guest.returncode is None else "ended before its command"
    console = (exchange / "console").read_text(errors="replace")
    raise GuestFailed(f"the guest {what}; its console:\n{console[-CONSOLE_CHARACTERS_MAX:]}")
