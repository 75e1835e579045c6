"""Warnings that this installation is slower than the tested one. They are no alarms, because nothing has failed."""

from functools import cache

from cluster.transport import ENGINE_CAN_BE_OFF, EXPERIMENTS
from cluster.transport import codec as peer_codec
from cluster.transport.fallback import describe_fallback
from node.management.interfaces import WarningStatus
from node.protocols.amqp091.wire import codec as amqp091_codec
from node.protocols.amqp10.wire import codec as amqp10_codec
from node.protocols.stream.wire import codec as stream_codec
from node.session.publishing import sorter

NOT_COMPILED_TEXT = (
    "the compiled codec is missing: the slower reference codec is used; "
    "install a wheel of the release, or install again with a C compiler and Python's headers"
)


@cache
def fallback_warnings() -> tuple[WarningStatus, ...]:
    """They hold until the process ends."""
    warnings = []
    if text := describe_fallback(EXPERIMENTS, engine_can_be_off=ENGINE_CAN_BE_OFF):
        warnings.append(WarningStatus("slow_transport", text))
    if not all(each.COMPILED for each in (peer_codec, amqp091_codec, amqp10_codec, stream_codec, sorter)):
        warnings.append(WarningStatus("slow_codec", NOT_COMPILED_TEXT))
    return tuple(warnings)
