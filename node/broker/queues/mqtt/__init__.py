"""The MQTT state of a shard, as a part of its queue machine (`part`): sessions, wills and retained messages.

`state`, `sessions`, `wills` and `retained` hold it. `commands` and `pages` encode requests and replies.
`handlers`, `lifecycle`, `deliveries` and `queries` apply commands and timers. `rows` saves the state.
"""
