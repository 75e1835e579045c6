# What the health checks share: where the node of this container listens, and how to query it.
# They start no other program. A shell answers in milliseconds; a new Python takes seconds on a busy machine.

# The node writes this file at its start (node/runtime/rabbitmq_compat/image.py). Each listener is SETTING=ADDRESS.
read -r http listeners 2>/dev/null <"${ADDRESSES_FILE:-/dev/shm/warren-addresses}" ||
  http=${WARREN_HTTP:-15672} listeners="http=${WARREN_HTTP:-15672} amqp=${WARREN_AMQP:-5672}"

# connect ADDRESS: opens descriptor 3.
connect() {
  local address=$1 host
  [[ $address == *:* ]] || address=127.0.0.1:$address
  host=${address%:*}
  host=${host//[][]/}
  { exec 3<>"/dev/tcp/$host/${address##*:}"; } 2>/dev/null || { answer="nobody listens on $address"; return 1; }
}

# ask PATH [PATTERN]: sets `answer` to the last line of the body, or to the last one that matches the pattern.
# It fails unless the status is 200, or if the node hangs.
ask() {
  local TMOUT=2 status line # seconds that `read` waits
  connect "$http" || return 1
  printf 'GET %s HTTP/1.0\r\n\r\n' "$1" >&3
  read -r _ status _ <&3 || { answer="no answer"; return 1; }
  answer=
  while read -r line || [[ $line ]]; do [[ $line =~ ${2:-^} ]] && answer=$line; done <&3
  [ "$status" = 200 ]
}
