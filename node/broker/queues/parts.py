"""The table of a shard's parts."""

from node.broker.queues.clock import ClockPart
from node.broker.queues.moves.part import MovePart
from node.broker.queues.mqtt.part import MqttPart
from node.broker.queues.part import ShardPart
from node.broker.queues.queue_part import QueuePart

PARTS: tuple[type[ShardPart], ...] = (QueuePart, MovePart, MqttPart, ClockPart)
"""A part may use those before it. So the clients of a dead node leave them in the reverse order."""
