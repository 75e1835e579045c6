"""The part of the metadata for MQTT: the nodes that serve it, and the filters of kept and shared subscriptions."""
