"""How replicas stay the same: they send each other saved states and lost entries, and compare themselves."""
