"""The broker process: everything that knows AMQP."""

__version__ = "0.4.0.dev0"
