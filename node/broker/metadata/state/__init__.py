"""The parts of `MetadataMachine`: each owns one kind of entity, with its indexes and its rows.

Anyone may call a part's queries; they are as current as what this node has applied. The methods named `apply_*`,
`drop_*`, `restore_row` and `clear` are for the machine only. An `apply_*` handler validates before it mutates, so a
command that raises has changed nothing. Restore uses the same mutators as apply, so both build the same indexes.
"""
