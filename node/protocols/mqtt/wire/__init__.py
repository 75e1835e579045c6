"""The bytes of MQTT packets. Numbers in parentheses are sections of the MQTT 5 specification."""
