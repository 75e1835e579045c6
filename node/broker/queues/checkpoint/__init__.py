"""The queue machine's state as rows of a checkpoint.

`layout` has the keys, and `machine_rows` is the entry point. Each other module owns some sections of a queue, and has
the same functions: `all_rows`, `add_changes` since the last checkpoint, `saved_keys` to delete with the queue, and the
`read_*` functions that restore its rows. `histories` and `blocks` ask the queue's `Kind` for the rows of its own.
"""
