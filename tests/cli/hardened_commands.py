"""A session with every command of `warren`, which integration/kubernetes/test_hardened.py runs in two places at once.

Each line is for bash, and `$N` is a name that only its place uses. A line must succeed, unless it has a `# refusal`: a
part of the answer that shows that the command has reached the cluster, and that the cluster has said no. `doctor` and
`standby status` may find something, such as the lack of a standby.
"""

from typing import NamedTuple

NOT_RUN = {"dev": "it starts a cluster of its own"}

_SESSION = """
status
status --json
doctor --json >doctor.json || grep -q '"' doctor.json
top
nodes
connections list
connections close nobody  # nobody
channels
consumers
logs set logins debug
logs list
logs clear logins
debug-bundle bundle.zip
vhosts add $N
vhosts protect $N
vhosts unprotect $N
vhosts list
users add $N --password first-password
users change $N --tag monitoring
users list
permissions set $N --vhost $N --read '.*'
permissions list
permissions clear $N --vhost $N
topic-permissions set $N amq.topic --vhost $N --read '.*' --write '.*'
topic-permissions list
topic-permissions clear $N --vhost $N
limits set max-connections=10 --user $N
limits list
limits clear max-connections --user $N
users delete $N
vhosts delete $N
queues declare $N --argument x-retain-acked=1h
queues declare $N/other
queues change $N x-max-length=1000
exchanges declare $N --type topic
bindings add $N $N --key '#'
bindings list
exchanges list
exchanges watch $N --for 1s
policies set $N ^$N-none max-length=5 --apply-to queues
policies list
policies delete $N
publish $N one --property message_id=$N
publish $N two
publish $N three
queues list
queues show $N
queues keys $N --by header:customer
get $N
browse $N
trace --rules
dump $N dump.jsonl
load dump.jsonl --to $N/other
move $N --to $N/other --text two
remove $N --text three
redrive $N --all --dry-run  # warren move
reschedule $N --all --in 1s --dry-run
consume $N --count 1
replay $N --since 1h --dry-run
queues pause $N
queues resume $N
queues forget-ids $N
queues move $N --with $N/other
queues purge $N
purge $N/other
streams declare $N-stream
publish $N-stream one
streams set-offset $N-stream billing --offset 0
streams readers $N-stream
streams delete-offset $N-stream billing
streams forget-offsets $N-stream --before 7d
streams forget-publishers $N-stream --before 7d
streams truncate $N-stream --before 7d
streams list
links add-shovel $N --from-queue $N --to-queue $N/other
links add-upstream $N-upstream --uri amqp://
links add-bridge $N-bridge --uri mqtt://127.0.0.1:1 --out 'none/#'
links list
links show $N
links pause $N
links resume $N
links restart $N
links delete $N
links delete $N-upstream
links delete $N-bridge
mqtt publish $N/lamp on --retain
mqtt retained
mqtt subscribe $N/lamp --count 1
mqtt sessions
mqtt subscriptions
mqtt delete retained $N/lamp
mqtt import --passwords mosquitto.passwd --dry-run
definitions export definitions.json
definitions import definitions.json --dry-run
bindings delete $N $N --key '#'
exchanges delete $N
queues delete $N/other
audit $N
replicas 3
drain nobody  # nobody
undrain nobody  # nobody
disks list
disks scrub $NODE --no-wait
disks shrink $NODE --no-wait
upgrade
upgrade finish --yes
standby status || [ $? = 3 ]
standby role
standby promote  # standby
standby unretire --yes
standby forget nobody  # nobody
recover --lost nobody --yes  # nobody
migrate --from $OWN_URL --dry-run  # --from-amqp
keygen backup.key
backup create backups
backup list backups
backup verify backups
restore backups --data restored
backup delete backups --backup "$(warren backup list backups --json | python3 -c "$FIRST_ID")"
certs anna
serve --check
completion bash
context add other --url $OWN_URL
context use other
context list
context delete other
"""

BENCH = "bench --seconds 2 --pairs 1"


class Step(NamedTuple):
    line: str
    refusal: str = ""


def steps(*, is_in_pod: bool) -> list[Step]:
    """`warren bench` speaks AMQP without TLS, which this cluster offers only inside its pods."""
    session = [Step(*line.split("  # ")) for line in _SESSION.strip().splitlines()]
    return [*session, Step(BENCH, "" if is_in_pod else "without TLS")]
