"""Translates the logins of RabbitMQ's management plugin: `management.oauth_*` and `management.disable_basic_auth`.

A fault in the keys of single sign-on leaves it off, and does not stop the node.
"""

import json
from typing import Final

from node.config.settings import ConfigError
from node.config.sign_on import check_provider_url
from node.runtime.rabbitmq_compat.conf_keys import ConfEntry
from node.runtime.rabbitmq_compat.keys import Keys

SIGN_ON: Final = "sign_on"
"""Its name in `UnusableBackend`."""
REDIRECT_PATH: Final = "js/oidc-oauth/login-callback.html"
"""RabbitMQ's, which the provider already knows."""
_URL_SETTINGS_BY_KEY: Final = {
    "management.oauth_provider_url": "sso_issuer",
    "management.oauth_metadata_url": "sso_discovery_url",
    "auth_oauth2.end_session_endpoint": "sso_logout_url",
}
_SETTINGS_BY_KEY: Final = {
    "management.oauth_client_id": "sso_client_id",
    "management.oauth_client_secret": "sso_client_secret",
    "management.oauth_scopes": "sso_scopes",
    **_URL_SETTINGS_BY_KEY,
}
_ONLY_VALUES: Final = {
    "management.oauth_response_type": "code",
    "management.oauth_initiated_logon_type": "sp_initiated",
}


def translate_sign_on(keys: Keys, fault: str | None) -> None:
    """Call it when the settings for tokens are final. `fault`: why the settings of a former try were refused."""
    keys.take_value("management.oauth_enabled", "false")
    keys.take_value("management.disable_basic_auth", "false")
    if "oauth_resource_server_id" in keys.settings and (
        entry := keys.take_value("management.disable_basic_auth", "true")
    ):
        keys.put("http_password_login", "false", entry)
    if (enabled := keys.take_value("management.oauth_enabled", "true")) is None:
        return
    try:
        _check(keys)
    except ConfigError as error:
        fault = str(error)
    if fault:
        keys.notes.append(f"{enabled.origin}: single sign-on stays off: {fault}")
    else:
        _translate(keys, enabled)


def _check(keys: Keys) -> None:
    given = keys.remaining
    if "oauth_resource_server_id" not in keys.settings:
        raise ConfigError("it needs oauth2 in auth_backends, and auth_oauth2.resource_server_id")
    for key, value in _ONLY_VALUES.items():
        if key in given and given[key].value != value:
            raise ConfigError(f"{key} must be {value}")
    if "management.oauth_client_id" not in given or not given["management.oauth_client_id"].value:
        raise ConfigError("management.oauth_client_id is missing")
    if "management.oauth_provider_url" not in given and "oauth_issuer" not in keys.settings:
        raise ConfigError("it needs auth_oauth2.issuer or management.oauth_provider_url")
    if (secret := given.get("management.oauth_client_secret")) and secret.value.startswith("encrypted:"):
        raise ConfigError(f"Warren cannot decrypt {secret.key}: remove it, and set sso_client_secret_file")
    for key in filter(given.get, _URL_SETTINGS_BY_KEY):
        try:
            check_provider_url(given[key].value)
        except ValueError as error:
            raise ConfigError(f"{key} {error}") from None


def _translate(keys: Keys, enabled: ConfEntry) -> None:
    for key, setting in _SETTINGS_BY_KEY.items():
        keys.copy(key, setting)
    for key, value in _ONLY_VALUES.items():
        keys.take_value(key, value)
    for endpoint in ("authorization", "token"):
        if entries := keys.take(rf"management\.oauth_{endpoint}_endpoint_params\..+"):
            params = {entry.key.split(".", 2)[2]: entry.value for entry in entries}
            keys.put(f"sso_{endpoint}_params", json.dumps(params), entries[0])
    keys.put("sso_redirect_path", REDIRECT_PATH, enabled)
    keys.take_value("management.oauth_disable_basic_auth", "false")
    if entry := keys.take_value("management.oauth_disable_basic_auth", "true"):
        keys.put("sso_password_form", "false", entry)
        if "http_password_login" not in keys.settings:
            keys.notes.append(
                f"{entry.origin} only hides the form, as in RabbitMQ: "
                "to refuse passwords over HTTP, set management.disable_basic_auth = true"
            )
