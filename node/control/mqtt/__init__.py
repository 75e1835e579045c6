"""The control loops of MQTT: the work of the leaders of shards, and sessions as backlogs that can be evicted."""
