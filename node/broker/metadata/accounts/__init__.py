"""Vhosts, users, permissions and limits: a part of the topology."""
