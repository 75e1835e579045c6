#!/bin/bash
# The arguments of the container are those of `warren`, unless they name a program, as they do for RabbitMQ's image.

# The Helm chart passes these as POD_... variables, because it also runs images of earlier releases, which refuse a
# WARREN_... variable that they do not know.
if [[ ${POD_ZONE_FILE-} ]]; then
  [[ ${POD_ZONE-} || ! -s $POD_ZONE_FILE ]] || POD_ZONE=$(<"$POD_ZONE_FILE")
  for setting in SEEDS ADVERTISE HOST ZONE; do
    given=POD_$setting
    [[ -v WARREN_$setting || -z ${!given-} ]] || export "WARREN_$setting=${!given}"
  done
fi

case ${1-} in
  rabbitmq* | */* | bash | sh | env | sleep | tail | warren | warren-ready | warren-replica | docker-entrypoint.sh)
    [[ $1 == -* ]] || exec "$@" ;;
esac
exec warren "$@"
