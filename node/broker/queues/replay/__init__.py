"""Keeps the acknowledged messages of an ordinary queue (x-retain-acked), and delivers them again."""
