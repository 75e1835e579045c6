"""What MQTT's packets do: sessions, subscriptions, publishing and delivery."""
