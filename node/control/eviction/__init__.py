"""The last resort for the disk: backlogs that nobody has asked for are evicted before they raise the disk alarm.

`loop` has the rule, and `kinds` says what can be evicted and how. `choice` finds out what an eviction would free, and
`stalls` which subscribers make no progress.
"""
