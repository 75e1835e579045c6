"""Parts of RabbitMQ's configuration that the tests of several plugins use."""

PLUGINS = "etc/rabbitmq/enabled_plugins"
VERIFY = "ssl_options.cacertfile = /a\nssl_options.verify = verify_peer\n"
