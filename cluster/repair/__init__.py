"""Anti-entropy: snapshots for followers that lag, repair of damaged entries, and checksums that find divergence."""
