"""The bytes of AMQP 0-9-1: frames become runs, and runs become frames. Also methods, tables and properties."""
