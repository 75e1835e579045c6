"""The broker process: everything that knows AMQP."""

__version__ = "0.5.0.dev0"
