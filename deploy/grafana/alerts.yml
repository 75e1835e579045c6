# Alert rules for Prometheus. docs/operations/monitoring.md says what each of them asks you to do.
# They expect that the job that scrapes the nodes is called "warren".
groups:
  - name: warren
    rules:
      - alert: WarrenAlarm
        expr: max by (job, instance, alarm) (warren_alarm{job="warren", alarm!~"time|move_stuck|few_replicas|placement|no_seeds|internal_error|link_stalled|dedup_window|sessions_evicted|backlogs_evicted|work_paused|dead_letters|slow_subscriber|loop_full|scrub|standby_behind|retired"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} shows the alarm {{ $labels.alarm }}"
          description: "`warren status` says more."

      - alert: WarrenMembersNeedAttention
        expr: max by (job, alarm) (warren_alarm{job="warren", alarm=~"move_stuck|few_replicas|placement|no_seeds"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the cluster shows the alarm {{ $labels.alarm }}"
          description: "Queues work. `warren status` and `warren nodes` say more."

      - alert: WarrenInternalError
        expr: max by (job, instance) (warren_alarm{job="warren", alarm=~"internal_error"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has met a bug, and has ended one connection, link or request"
          description: "Queues work. The node's log has the traceback; please report it."

      - alert: WarrenLinkStalled
        expr: max by (job) (warren_alarm{job="warren", alarm=~"link_stalled"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "a shovel, a federation link or an MQTT bridge carries nothing"
          description: "Its messages wait at their source. `warren links` shows which link it is, and why."

      - alert: WarrenSessionsWereEvicted
        expr: max by (job) (warren_alarm{job="warren", alarm=~"sessions_evicted"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "MQTT sessions were ended to avert the disk alarm"
          description: "Their messages are gone. `warren status` names the clients. Add disk space."

      - alert: WarrenBacklogsWereEvicted
        expr: max by (job) (warren_alarm{job="warren", alarm=~"backlogs_evicted"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "exclusive queues or waiting dead letters were dropped to avert the disk alarm"
          description: "Their messages are gone. `warren status` names the queues. Add disk space."

      - alert: WarrenDedupWindowIsCutShort
        expr: max by (job) (warren_alarm{job="warren", alarm=~"dedup_window"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "a queue forgets deduplication ids before their window ends"
          description: "The metric warren_queue_dedup_ids_evicted_early_total names the queue. Raise its x-dedup-max, or shorten its x-dedup-window."

      - alert: WarrenWorkIsPaused
        expr: max by (job) (warren_alarm{job="warren", alarm=~"work_paused"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "a policy or dead letters wait for memory"
          description: "`warren status` names the queue, and says what to do."

      - alert: WarrenDeadLettersWait
        expr: max by (job) (warren_alarm{job="warren", alarm=~"dead_letters"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "dead letters wait for a target that is missing, full or away"
          description: "`warren status` names the queue, and says what to do."

      - alert: WarrenSubscriberIsSlow
        expr: max by (job, instance) (warren_alarm{job="warren", alarm=~"slow_subscriber"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the backlog of an exclusive queue grows on the disk"
          description: "`warren status` names the queue and its connection, and says what to do."

      # Do not alert on the busy share alone: a loop can be busy with a small part of what it could carry.
      - alert: WarrenLoopIsFull
        expr: max by (job, instance) (warren_alarm{job="warren", alarm=~"loop_full"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "an event loop of {{ $labels.instance }} is full, so its clients wait"
          description: "A process uses only one core. `warren status` names the cause, and what helps with this load."

      - alert: WarrenScrubNeedsAttention
        expr: max by (job, instance) (warren_alarm{job="warren", alarm=~"scrub"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the scrub of {{ $labels.instance }} has repaired damage, or cannot go on"
          description: "Queues work. Check the disk, and run `warren disks scrub`."

      - alert: WarrenStandbyIsBehind
        expr: max by (job) (warren_alarm{job="warren", alarm=~"standby_behind"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "the copy of a standby is too old"
          description: "A forced switch would lose all that is newer. `warren standby status` at the standby says why."

      - alert: WarrenClusterIsRetired
        expr: max by (job) (warren_alarm{job="warren", alarm=~"retired"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the cluster is retired, and does not follow its successor"
          description: "It serves no clients. `warren status` says what to do."

      # A node that joins or leaves is not ready, as it should be. Nor is one of a standby, or of a retired cluster.
      - alert: WarrenNodeAway
        expr: >-
          up{job="warren"} == 0 or (warren_ready{job="warren"} == 0
          unless on (job, instance) warren_node_state{job="warren", state!="active"} == 1
          unless on (job, instance) warren_site_role{job="warren", role!="primary"} == 1)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} serves no clients"
          description: "Start it. If a majority of the nodes is away, nothing can be published."

      # The other nodes report it, so it also fires for a node that has vanished from the targets of Prometheus.
      - alert: WarrenPeerUnreachable
        expr: max by (job, peer) (erlang_vm_dist_node_state{job="warren"} < 3)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "other nodes do not reach {{ $labels.peer }}"
          description: "Start it, or repair its links. `warren status` says how many more failures the cluster survives."

      # It expects a backup a day, and is silent until the first one.
      - alert: WarrenBackupIsOld
        expr: time() - max by (job) (warren_last_backup_timestamp_seconds{job="warren"}) > 2 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the last backup is {{ $value | humanizeDuration }} old"
          description: "Look at the log of the job that runs `warren backup`."

      - alert: WarrenConfirmsAreSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, le) (rate(warren_confirm_seconds_bucket{job="warren"}[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "publishers wait {{ $value | humanizeDuration }} for confirms"
          description: "Look for a slow disk (warren_flush_seconds) or a slow network between the nodes."

      # It leaves out the messages that a limit on deliveries holds back, and so does WarrenMessagesWaitLong.
      - alert: WarrenQueuesGrow
        expr: >-
          sum by (job) (rabbitmq_queue_messages_ready{job="warren"}) > 10000
          and sum by (job) (deriv(rabbitmq_queue_messages_ready{job="warren"}[30m])) > 0
          unless sum by (job) (rabbitmq_queue_messages_ready{job="warren"})
          - sum by (job) (warren_queues_messages_limited{job="warren"} > 0) <= 10000
          unless sum by (job) (deriv(rabbitmq_queue_messages_ready{job="warren"}[30m]))
          <= 1.01 * sum by (job) (deriv(warren_queues_messages_limited{job="warren"}[30m]))
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} messages wait, and more come than go"
          description: "Look for queues without consumers, and for consumers that are too slow."

      - alert: WarrenDiskFillsUp
        expr: >-
          predict_linear(rabbitmq_disk_space_available_bytes{job="warren"}[6h], 86400)
          < rabbitmq_disk_space_available_limit_bytes{job="warren"}
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} is full within a day"
          description: "Publishers will have to wait then. Empty queues that nobody needs, or make the disk larger."

      # If queues are meant to drop messages, leave those reasons out: add reason!~"expired|maxlen" to the labels.
      - alert: WarrenMessagesAreLost
        expr: sum by (job, reason) (increase(warren_messages_lost_total{job="warren"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "queues have dropped unfinished messages, with the reason {{ $labels.reason }}"
          description: "The column LOST of `warren queues` shows which queues, and `warren trace` finds a message."

      # It names the queue if the job scrapes /metrics/per-object. To exempt a queue, give it x-stuck-after=0.
      - alert: WarrenConsumersAreStuck
        expr: >-
          sum by (job, vhost, queue) (warren_queue_consumers_stuck{job="warren"}) > 0
          or on (job) sum by (job) (warren_queues_consumers_stuck{job="warren"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ $value }} consumers{{ with $labels.queue }} of the queue {{ . }} in {{ $labels.vhost }}{{ end }}
            hold messages and make no progress
          description: "`warren consumers` shows which they are, and their clients."

      - alert: WarrenMessagesWaitLong
        expr: >-
          sum by (job) (rate(warren_queues_wait_seconds_sum{job="warren"}[10m]))
          / sum by (job) (rate(warren_queues_wait_seconds_count{job="warren"}[10m])) > 300
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "messages wait {{ $value | humanizeDuration }} for a consumer, on average"
          description: "The overview of the management UI lists the queues with the longest waits."
