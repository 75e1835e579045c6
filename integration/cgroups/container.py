"""A node in a cgroup v2 with a memory limit, as in a container. Tests that use it have the mark `cgroup_v2`."""

import contextlib
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from bench.cgroups import can_limit_children, find_home, new_group
from integration.harness import Node


def has_cgroup_v2() -> bool:
    """Whether this process can make containers."""
    return can_limit_children(find_home("memory"), "memory")


@dataclass(frozen=True, slots=True)
class Container:
    """The kernel's own account of a node. It outlasts the node's restarts."""

    group: Path

    def limit(self, size_bytes: int, file: str = "memory.max") -> None:
        (self.group / file).write_text(str(size_bytes))

    def kills(self) -> int:
        return self.counters("memory.events")["oom_kill"]

    def socket_bytes(self) -> int:
        return self.counters("memory.stat")["sock"]

    def held_bytes(self) -> int:
        """What the kernel cannot take back, so the page cache is left out."""
        charged = self.counters("memory.stat")
        return sum(
            charged[name]
            for name in ("anon", "shmem", "sock", "kernel_stack", "pagetables", "slab_unreclaimable")
        )

    def counters(self, file: str) -> dict[str, int]:
        return {
            name: int(value) for name, value in map(str.split, (self.group / file).read_text().splitlines())
        }

    def around(self, program: tuple[str, ...]) -> tuple[str, ...]:
        """The same program of a node, which enters the container before it takes any memory."""
        script = (
            f"import os, sys; os.write(os.open({str(self.group / 'cgroup.procs')!r}, os.O_WRONLY), b'0');"
            "os.execv(sys.executable, [sys.executable, '-P', *sys.argv[1:]])"
        )
        return ("-S", "-c", script, *program)


@contextlib.contextmanager
def contained(nodes: Sequence[Node], size_bytes: int, file: str = "memory.max") -> Iterator[list[Container]]:
    """Give each node a container of its own from its next start on. As on Kubernetes, there is no swap.

    Args:
        file: `memory.high` in place of the hard limit.
    """
    assert has_cgroup_v2(), "mark this test `cgroup_v2`, or start it by `python -m integration.cgroups`"
    with contextlib.ExitStack() as stack:
        containers = []
        for node in nodes:
            name = f"warren-test-{uuid.uuid4().hex[:8]}-{node.name}"
            container = Container(stack.enter_context(new_group("memory", name, {"memory.oom.group": "1"})))
            container.limit(size_bytes, file)
            if (container.group / "memory.swap.max").exists():
                container.limit(0, "memory.swap.max")
            stack.callback(setattr, node, "program", node.program)
            node.program = container.around(node.program)
            containers.append(container)
        yield containers
