"""The sessions of AMQP clients: connections, channels, and a function for each method."""
