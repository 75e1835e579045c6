# Delays a pod's stop until the other nodes have a majority without it: pre-stop PORT SECONDS_MAX
must_wait() {
  exec 3<>"/dev/tcp/localhost/$1" || return 1
  printf 'GET /health/stoppable HTTP/1.0\r\n\r\n' >&3
  # A busy node is polled again. An image without the route answers 401 or 404.
  read -r -t 2 _ status _ <&3 || status=503
  [ "$status" = 503 ]
}
# Meanwhile Kubernetes takes the pod out of the Service, so that its clients reconnect to another pod.
sleep 3
while [ "$SECONDS" -lt "$2" ] && must_wait "$1"; do sleep 0.5; done
# Pods that are deleted together all ask before the first one stops, and do not wait for each other.
sleep 2
