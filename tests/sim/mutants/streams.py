"""Planted bugs in streams."""

MUTANTS = []
