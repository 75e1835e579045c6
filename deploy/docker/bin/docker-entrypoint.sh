#!/bin/bash
# The arguments of the container are those of `warren`, unless they name a program, as they do for RabbitMQ's image.
case ${1-} in
  rabbitmq* | */* | bash | sh | env | sleep | tail | warren | warren-ready | docker-entrypoint.sh)
    [[ $1 == -* ]] || exec "$@" ;;
esac
exec warren "$@"
