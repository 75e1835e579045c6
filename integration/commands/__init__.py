"""The commands for messages, run as a user does, beside a plain list of where each message should be."""
