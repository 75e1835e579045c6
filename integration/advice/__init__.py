"""The commands that Warren recommends, run on clusters in use."""
