"""The lifecycle of a node's process: startup, bootstrap, recovery, alarms, housekeeping and initial definitions."""
