"""Tests of the MQTT state in the queue machine."""
