# rabbitmq.conf, conf.d, plugins and a folder of definitions that bring the users. Only the folder mnesia is kept.
services:
  rabbitmq:
    image: rabbitmq:4.2-management
    hostname: bus
    ports: ["127.0.0.1::5673"]
    volumes:
      - ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro
      - ./conf.d/20-ports.conf:/etc/rabbitmq/conf.d/20-ports.conf:ro
      - ./enabled_plugins:/etc/rabbitmq/enabled_plugins:ro
      - ./definitions:/etc/rabbitmq/definitions:ro
      - ./mnesia:/var/lib/rabbitmq/mnesia
    healthcheck:
      test: ["CMD-SHELL", "rabbitmq-diagnostics -q check_running && rabbitmq-diagnostics -q check_local_alarms"]
      interval: 1s
      timeout: 5s
      retries: 60
