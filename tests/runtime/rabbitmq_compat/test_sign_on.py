"""RabbitMQ's keys for single sign-on, and the checks of Warren's own settings for it."""

import pytest

from node.config.settings import ConfigError, load
from tests.runtime.rabbitmq_compat.conftest import Container

TOKENS = (
    "auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = mq\nauth_oauth2.issuer = https://id.test\n"
)
ON = "management.oauth_enabled = true\nmanagement.oauth_client_id = ui\n"
OWN = {"oauth_resource_server_id": "mq", "oauth_issuer": "https://id.test", "sso_client_id": "ui"}


def test_keys_become_settings(container: Container) -> None:
    lines = """
        auth_oauth2.preferred_username_claims.1 = email
        auth_oauth2.end_session_endpoint = https://id.test/bye
        management.disable_basic_auth = true
        management.oauth_disable_basic_auth = true
        management.oauth_client_secret = hush
        management.oauth_provider_url = http://localhost:8080/realms/shop
        management.oauth_metadata_url = https://id.test/metadata
        management.oauth_scopes = openid mq.tag:management
        management.oauth_response_type = code
        management.oauth_initiated_logon_type = sp_initiated
        management.oauth_authorization_endpoint_params.audience = mq
        management.oauth_token_endpoint_params.resource = urn:mq
    """
    config = container.load(TOKENS + ON + lines)
    assert {name: value for name, value in config if name.startswith("sso_")} == {
        "sso_client_id": "ui",
        "sso_client_secret": "hush",
        "sso_client_auth_method": "auto",
        "sso_scopes": "openid mq.tag:management",
        "sso_issuer": "http://localhost:8080/realms/shop",
        "sso_discovery_url": "https://id.test/metadata",
        "sso_logout_url": "https://id.test/bye",
        "sso_authorization_params": {"audience": "mq"},
        "sso_token_params": {"resource": "urn:mq"},
        "sso_redirect_path": "js/oidc-oauth/login-callback.html",
        "sso_password_form": False,
    }
    assert (config.http_password_login, config.oauth_token_issuers) == (False, ())
    assert not [note for note in config.notes if "oauth" in note]


def test_advanced_config_counts_too(container: Container) -> None:
    keys = '{oauth_enabled, true}, {oauth_client_id, "ui"}, {disable_basic_auth, true}'
    container.write("etc/rabbitmq/advanced.config", f"[{{rabbitmq_management, [{keys}]}}].")
    config = container.load(TOKENS)
    assert (config.sso_client_id, config.http_password_login) == ("ui", False)


def test_hidden_form_is_not_taken_for_protection(container: Container) -> None:
    config = container.load(f"{TOKENS}{ON}management.oauth_disable_basic_auth = true")
    assert (config.sso_password_form, config.http_password_login) == (False, True)
    assert any("only hides the form" in note for note in config.notes)


@pytest.mark.parametrize(
    ("conf", "reason"),
    [
        (ON, "it needs oauth2 in auth_backends"),
        (f"{TOKENS}management.oauth_enabled = true", "management.oauth_client_id is missing"),
        (TOKENS.replace("issuer", "jwks_url") + ON, "it needs auth_oauth2.issuer"),
        (f"{TOKENS}{ON}management.oauth_initiated_logon_type = idp_initiated", "must be sp_initiated"),
        (f"{TOKENS}{ON}management.oauth_response_type = token", "must be code"),
        (f"{TOKENS}{ON}management.oauth_client_secret = encrypted:hush", "cannot decrypt"),
        (f"{TOKENS}{ON}management.oauth_provider_url = http://id.test", "begins with https://"),
        (
            f"{TOKENS.replace('issuer', 'jwks_url')}{ON}auth_oauth2.issuer = ''",
            "needs the URL of the provider",
        ),
        (TOKENS.replace("//", "//anna:hush@") + ON, "take the login out of oauth_issuer"),
    ],
)
def test_node_starts_without_single_sign_on_and_says_why(
    container: Container, conf: str, reason: str
) -> None:
    config = container.load(conf)
    assert config.sso_client_id == ""
    assert any("single sign-on stays off" in note and reason in note for note in config.notes)
    assert "hush" not in str(config.notes)


def test_node_starts_if_its_own_settings_switch_tokens_off(container: Container) -> None:
    config = container.load(TOKENS + ON, WARREN_OAUTH_ISSUER="", WARREN_OAUTH_RESOURCE_SERVER_ID="")
    assert config.sso_client_id == ""
    assert "single sign-on stays off" in str(config.notes)


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"sso_client_id": "ui"}, "needs oauth_resource_server_id"),
        (OWN | {"oauth_issuer": "", "oauth_keys_url": "https://id.test"}, "needs the URL of the provider"),
        ({"http_password_login": "false"}, "leaves only tokens"),
        (OWN | {"sso_issuer": "id.test"}, "begins with https://"),
        (OWN | {"sso_logout_url": "https://anna:hush@id.test"}, "without a password"),
        *[
            (OWN | {"sso_redirect_path": path}, "must be a path")
            for path in ("status", "api/x", "a/../b", "{a}/b")
        ],
    ],
)
def test_wrong_settings_are_refused(settings: dict[str, str], error: str) -> None:
    with pytest.raises(ConfigError, match=error):
        load(None, settings)


def test_log_says_how_to_get_names_into_the_audit_trail() -> None:
    assert "set oauth_user_claims" in str(load(None, OWN).notes)
    assert load(None, OWN | {"oauth_user_claims": "email"}).notes == ()
