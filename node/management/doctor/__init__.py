"""Checks a running cluster against the production checklist; see checklist.py."""
