# A login and a vhost in variables, and a named volume.
services:
  rabbitmq:
    image: rabbitmq:4-management
    hostname: shop-rabbit
    restart: unless-stopped
    environment:
      RABBITMQ_DEFAULT_USER: shop
      RABBITMQ_DEFAULT_PASS: ${RABBITMQ_PASSWORD:-two-cups}
      RABBITMQ_DEFAULT_VHOST: orders
      RABBITMQ_ERLANG_COOKIE: crumbs
    ports: ["127.0.0.1::5672", "127.0.0.1::15672"]
    volumes:
      - rabbitmq-data:/var/lib/rabbitmq
    healthcheck:
      test: rabbitmq-diagnostics -q ping
      interval: 1s
      timeout: 5s
      retries: 60

volumes:
  rabbitmq-data:
