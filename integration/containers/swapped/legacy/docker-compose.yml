# RabbitMQ's own user on a folder in which RabbitMQ has run, and definitions that a flag for Erlang names.
version: "3.8"
services:
  mq:
    image: rabbitmq:3.8-management
    user: rabbitmq
    hostname: mq
    environment:
      - RABBITMQ_DEFAULT_USER=admin
      - RABBITMQ_DEFAULT_PASS=admin
      - RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-rabbitmq_management load_definitions "/opt/definitions.json"
    ports: ["127.0.0.1::5672"]
    volumes:
      - ./definitions.json:/opt/definitions.json:ro
      - ./rabbitmq:/var/lib/rabbitmq
    healthcheck:
      test: ["CMD", "rabbitmq-diagnostics", "check_port_connectivity"]
      interval: 1s
      timeout: 5s
      retries: 60
