"""Management over AMQP: the requests by which RabbitMQ's clients declare their topology, and renew a token."""
