"""The replicated state of group 0: vhosts, topology, users, limits, policies and parameters. Start at machine.py."""
