"""`warren dev`: a cluster on this machine, one child process a node, for trying and for testing.

The parent only starts, watches and ends its children; each is an ordinary `warren serve` on a file that the parent
wrote, so a node may as well be started by hand. A node that dies stays dead until a restart is requested: what dies on
purpose in a test must not come back by itself. `--restart` and `--add` create a file that the parent polls.
"""
