"""Executes the events of a STOMP connection with the scripts of node/session/."""
