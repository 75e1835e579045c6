"""What a start does about a store that has failed."""
