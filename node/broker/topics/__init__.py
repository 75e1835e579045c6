"""MQTT's topic names and topic filters, and the trees that match them."""
