"""Cluster-wide statistics, available on any node: connections, channels, consumers, nodes, counters and their
history.
"""
