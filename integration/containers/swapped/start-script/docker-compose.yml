# A shell that enables plugins first, a user of the developer's machine, and a password that rabbitmq.conf refers to.
services:
  rabbit:
    image: rabbitmq:4
    user: "1000:1000"
    command: sh -c "rabbitmq-plugins enable --offline rabbitmq_management rabbitmq_tracing && exec rabbitmq-server"
    environment:
      RABBITMQ_CONFIG_FILE: /config/broker
      APP_PASSWORD: from-the-shell
    ports: ["127.0.0.1::5672"]
    volumes:
      - ./broker.conf:/config/broker.conf:ro
      - state:/var/lib/rabbitmq/mnesia
    healthcheck:
      test: rabbitmqctl await_startup --timeout 4
      interval: 1s
      timeout: 5s
      retries: 60

volumes:
  state:
