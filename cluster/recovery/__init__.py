"""Recovery from the loss of a majority: the survivors fence the lost nodes, and go on from the logs that they have."""
