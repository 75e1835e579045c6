"""The lifecycle of a node's process: startup, bootstrap, resync, alarms, housekeeping and initial definitions."""
