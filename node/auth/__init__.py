"""Authentication: passwords, OAuth 2 tokens, and the rate limit for failed logins."""
