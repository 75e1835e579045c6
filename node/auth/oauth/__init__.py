"""Logins with tokens of an OAuth 2 server (JWT): whose keys count, and what a token says."""
