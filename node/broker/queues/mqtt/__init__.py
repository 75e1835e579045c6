"""The MQTT state of a shard, as a part of its queue machine: sessions, wills and retained messages.

`state`, `sessions`, `wills` and `retained` hold it, and know nothing of queues. `handlers`, `lifecycle`, `deliveries`
and `queries` apply commands and timers to it. `rows` and `checksums` save and compare it. `inbox` is for transient
groups.
"""
