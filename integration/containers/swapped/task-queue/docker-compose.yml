# guest, folders of the project that Docker makes as root, and a worker that waits for the broker.
services:
  broker:
    image: rabbitmq:3.13-management-alpine
    command: rabbitmq-server
    ports: ["127.0.0.1::5672"]
    volumes:
      - ./.docker/rabbitmq/data/:/var/lib/rabbitmq/
      - ./.docker/rabbitmq/log/:/var/log/rabbitmq
    healthcheck:
      test: ["CMD", "rabbitmqctl", "status"]
      interval: 1s
      timeout: 5s
      retries: 60
  worker:
    image: rabbitmq:3.13-management-alpine
    depends_on:
      broker: { condition: service_healthy }
    # It logs in from another container, and prints the status of the answer.
    command:
      - bash
      - -c
      - |
        exec 3<>/dev/tcp/broker/15672
        printf 'GET /api/whoami HTTP/1.0\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n\r\n' >&3
        head -n 1 <&3
