"""Planted bugs in the notes about single messages. The workload `swarm` must find each."""

from typing import Any

import pytest

from node.broker.queues.observer import Observer
from tests.sim.mutants.members import found_as
from tests.sim.mutants.queues import needs

Patch = pytest.MonkeyPatch


@found_as("wrong note")
@needs({"tracing", "AMQP 0-9-1"})
def a_trace_flag_goes_to_the_first_message_of_its_command(patch: Patch) -> None:
    arrived = Observer.arrived

    def arrive_first(observer: Any, *args: Any, **keywords: Any) -> None:
        offset, trace_flags = observer.flagged
        observer.flagged = (offset, {0: trace_flags[max(trace_flags)]})
        arrived(observer, *args, **keywords)

    patch.setattr(Observer, "arrived", arrive_first)


MUTANTS: list[tuple[Any, int]] = [(a_trace_flag_goes_to_the_first_message_of_its_command, 10)]
