"""The definitions that a real RabbitMQ has exported."""

from pathlib import Path

EXPORTED = Path(__file__).parents[2] / "tests/golden/definitions/rabbitmq-3.10.8.json"
"""What a RabbitMQ exported that used all of its features."""
