"""Who a client is, and what it may do: login, permissions, tokens, limits of connections, revocation."""
