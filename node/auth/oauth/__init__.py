"""Logins with OAuth 2 tokens (JWT): signing keys, verification and claims."""
