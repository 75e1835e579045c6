"""A queue of numbered messages that moves from one machine to another, with audits of both."""

from node.broker.queues import commands
from node.broker.queues.commands import hollow
from node.broker.queues.moves import commands as moving
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.queues.copying import copy_of
from tests.broker.queues.driver import CONFIG, Driver, enqueue
from tests.broker.queues.whole_state import state_bytes
from tests.sim.checks.queues import audit

UID, MOVE = 7, 100


def numbered(*numbers: int) -> bytes:
    """The size of a body is its number."""
    return b"".join(pack_record("", "q", BasicProperties(), bytes(number)) for number in numbers)


def numbers_of(driver: Driver, runs) -> list[int]:
    found = [hollow.find(driver.log[run[0] - 1][1], *run[1:4]) for run in runs]
    return [
        size
        for each in found
        for size in commands.publishing.body_sizes(each.data, each.offset, each.messages)
    ]


def with_six(configuration: bytes = CONFIG) -> Driver:
    source = Driver()
    source.queue(UID, configuration)
    source.run(enqueue([UID], 6, numbered(*range(6))))
    return source


def check_restart(driver: Driver) -> None:
    driver.checkpoint()
    restored = driver.restored()
    assert state_bytes(restored) == state_bytes(driver.machine) == state_bytes(driver.machines[2])
    for machine in (restored, driver.machine):
        audit("n1", machine)


def seal(source: Driver, move: int = MOVE) -> None:
    source.run(moving.stop_publishing(0, UID, move), moving.seal_backlog(0, UID, move, 2))


def moved(source: Driver, target: Driver | None = None, move: int = MOVE) -> Driver:
    target = target or Driver()
    seal(source, move)
    check_restart(source)
    target.ts = source.ts
    for command in copy_of(source, UID, move):
        assert target.machine.understands(b"".join(command), 0)
        target.run(command)
        check_restart(target)
    assert target.machine.has_queue(UID) and not source.machine.has_queue(UID)
    return target
