"""What an operator sees of the sessions: counters, stats, events and taps."""
