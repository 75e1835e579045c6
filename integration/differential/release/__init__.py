"""The same operations on the newest real release and on the present program: a changed answer is a broken promise."""
