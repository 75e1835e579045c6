# Fills an empty volume from a backup, unless the cluster runs already: restore SERVICE:PORT ARGUMENTS...
# A pod that comes later, or has lost its volume, gets newer data from the other nodes.
if ADDRESSES_FILE=/dev/null WARREN_HTTP=$1 timeout 10 warren-ready >/dev/null; then
  echo "the cluster is running: nothing is restored"
  exit 0
fi
exec docker-entrypoint.sh restore "${@:2}"
