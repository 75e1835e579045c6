"""Policies, parameters, definitions and cluster-wide settings."""
