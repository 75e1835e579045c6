#!/bin/bash
# The arguments of the container are those of `warren`, unless they name a program, as they do for RabbitMQ's image.

# The Helm chart passes these as POD_... variables, so that a WARREN_... variable of the user takes precedence.
if [[ ${POD_ZONE_FILE-} ]]; then
  [[ ${POD_ZONE-} || ! -s $POD_ZONE_FILE ]] || POD_ZONE=$(<"$POD_ZONE_FILE")
  for setting in SEEDS ADVERTISE HOST ZONE; do
    given=POD_$setting
    [[ -v WARREN_$setting || -z ${!given-} ]] || export "WARREN_$setting=${!given}"
  done
fi

# The tag that starts as root runs any program, as RabbitMQ's image does.
if [[ ${DROP_ROOT-} ]]; then
  [[ $* != serve ]] || set -- rabbitmq-server
  [[ ${1-} == rabbitmq-server ]] && DROP_ROOT=always exec "$@"
  type -P -- "${1-}" >/dev/null && [[ $1 != warren ]] && exec "$@"
  [[ ${1-} != warren ]] || shift
  [[ $EUID != 0 ]] || exec gosu rabbitmq warren "$@"
fi

# RabbitMQ's image runs a command as root. The errors of `cp` or of a redirection would not say how to get that.
if [[ $EUID != 0 && $* =~ (\>|(^|[\ \;])(cp|mv|tee|sed|touch|mkdir|chown|chmod)\ )[^\;\&\|]*/etc/rabbitmq ]]; then
  echo "docker-entrypoint.sh: this command does not run as root:" \
    "if it may not write to /etc/rabbitmq, use the tag of the image that ends in -root" >&2
fi

case ${1-} in
  rabbitmq* | */* | bash | sh | env | sleep | tail | warren | warren-ready | warren-replica | docker-entrypoint.sh)
    [[ $1 == -* ]] || exec "$@" ;;
esac
exec warren "$@"
