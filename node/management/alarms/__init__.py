"""The alarms of a node: the conditions that an operator must act on. Start with table.py."""
