"""Switches OAuth 2 on. Only then does a node load the rest of this package, and its libraries."""

from node.config.settings import Config
lazy from node.auth.oauth.sign_on import SignOn
lazy from node.auth.oauth.tokens import TokenVerifier, configured_verifier


def make_token_verifier(config: Config) -> TokenVerifier | None:
    """None: OAuth 2 is not configured. Raises ConfigError."""
    if not config.oauth_resource_server_id:
        return None
    return configured_verifier(config)


def make_sign_on(config: Config) -> SignOn | None:
    """None: single sign-on is not configured."""
    if not config.sso_client_id:
        return None
    return SignOn(config)
