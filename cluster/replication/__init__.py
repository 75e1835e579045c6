"""One replicated group: commands in, a state machine applied, checkpoints, and the envelopes between nodes."""
