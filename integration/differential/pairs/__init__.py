"""Messages from each of the four protocols to each, on Warren and on RabbitMQ."""
