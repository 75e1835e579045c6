"""What the requests of AMQP 1.0 do in the broker. Each link is a `ClientChannel`."""
