"""Durations, sizes and rates."""
