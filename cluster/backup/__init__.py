"""The cluster's side of a backup: a consistent cut over all groups, its export, and the state that a restore loads."""
