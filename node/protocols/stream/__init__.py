"""The stream protocol of RabbitMQ, on the streams that all protocols share."""
