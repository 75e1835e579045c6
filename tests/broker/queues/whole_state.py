"""The whole state of a queue machine, to compare replicas. Unlike a checkpoint, this changes nothing."""

from node.broker.queues.checkpoint import machine_rows
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.marks import MoveMarks
from node.broker.queues.mqtt import rows
from node.broker.queues.mqtt.state import MqttState


def state_bytes(machine: QueueMachine) -> bytes:
    """They are equal on all replicas that applied the same log."""
    marks = repr(sorted(machine.state_of(MoveMarks).by_uid.items())).encode()
    mqtt = b"".join([key + value for key, value in rows.all_rows(machine.state_of(MqttState))])
    return machine_rows.state_bytes(machine._engine.stored, machine._engine.expired) + marks + mqtt
