"""What MQTT adds to the metrics, the overview and the queries of a node; see `PROTOCOL_STATS`."""
