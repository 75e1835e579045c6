"""The files of `warren dump` and `warren load`: JSON Lines, with a message in each line."""
