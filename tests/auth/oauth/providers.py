"""Tokens in the shapes in which five providers issue them, and the settings that an operator would write for each."""

from typing import Any, NamedTuple

ENTRA = "3f1c9d52-7b0e-4a36-9c41-5d8e2a6b7f10"
PERSON = "8d0b6c1e-52f4-4c7a-b3a9-0e6f1d2c4b57"


class Provider(NamedTuple):
    """Args: settings: without `oauth_`. common: the claims of all its tokens. tokens: the further ones of each."""

    settings: dict[str, Any]
    common: dict[str, Any]
    tokens: dict[str, dict[str, Any]]


def _details(actions: object, locations: object, kind: str = "broker") -> dict[str, Any]:
    return {"authorization_details": [{"type": kind, "actions": actions, "locations": locations}]}


PROVIDERS = {
    "entra": Provider(
        {
            "resource_server_id": ENTRA,
            "scope_claims": ["roles"],
            "user_claims": ["preferred_username", "name"],
            "scope_aliases": {
                "Orders.Reader": f"{ENTRA}.read:shop/orders {ENTRA}.tag:management",
                "Shop Admin": f"{ENTRA}.configure:shop/* {ENTRA}.tag:administrator",
                "Nested": "Orders.Reader",
            },
        },
        {
            "aud": ENTRA,
            "sub": "AAAAAIkzqFVrSaSaFHy782bbtaQ",
            "oid": PERSON,
            "ver": "2.0",
            "name": "Anna Berg",
        },
        {
            "roles": {
                "preferred_username": "anna@example.com",
                "roles": [f"{ENTRA}.read:*/*", f"{ENTRA}.tag:monitoring"],
            },
            "aliases": {"roles": ["Orders.Reader", "Unknown"]},
            "alias with a blank": {"roles": ["Shop Admin"]},
            "alias in an alias": {"roles": ["Nested", f"{ENTRA}.write:shop/orders"]},
            "claim that is not named": {"scp": f"{ENTRA}.read:*/*", "roles": [f"{ENTRA}.read:%2F/orders"]},
            "no roles": {"scp": "User.Read"},
        },
    ),
    "okta": Provider(
        {
            "resource_server_id": "api://default",
            "scope_prefix": "okta.",
            "scope_claims": ["scp", "role"],
            "scope_aliases": {
                "admin": "okta.read:*/* okta.write:*/*/* okta.configure:*/* okta.tag:administrator"
            },
        },
        {"aud": "api://default", "ver": 1, "cid": "0oa5f2", "uid": "00u7k1", "sub": "anna@example.com"},
        {
            "scp": {"scp": ["openid", "okta.read:shop/ord*", "okta.write:shop/amq.topic/eu.*"]},
            "role as a text": {"scp": ["openid"], "role": "admin"},
            "usual prefix": {"scp": ["api://default.read:*/*", "okta.configure:%2F/orders"]},
        },
    ),
    "auth0": Provider(
        {"resource_server_id": "rabbitmq", "scope_claims": ["permissions"]},
        {"aud": ["rabbitmq", "https://shop.example.com/userinfo"], "sub": "auth0|64f1", "azp": "Xk3"},
        {
            "permissions": {
                "scope": "openid profile",
                "permissions": ["rabbitmq.read:shop/*", "rabbitmq.tag:policymaker"],
            },
            "machine": {
                "sub": "Xk3@clients",
                "gty": "client-credentials",
                "scope": "rabbitmq.write:shop/orders",
                "permissions": ["rabbitmq.configure:shop/orders"],
            },
            "permissions by service": {"permissions": {"rabbitmq": ["read:%2F/*"], "other": ["write:*/*"]}},
            "another service": {"aud": "billing", "permissions": ["rabbitmq.read:*/*"]},
        },
    ),
    "keycloak": Provider(
        {
            "resource_server_id": "mq",
            "resource_server_type": "broker",
            "scope_claims": ["realm_access.roles", "resource_access.shop-ui.roles"],
            "user_claims": ["preferred_username"],
            "scope_aliases": {"own": "mq.configure:*/{preferred_username}-*"},
        },
        {
            "aud": ["mq", "account"],
            "sub": PERSON,
            "typ": "Bearer",
            "preferred_username": "anna",
            "scope": "email",
        },
        {
            "realm roles": {
                "realm_access": {"roles": ["offline_access", "mq.read:shop/*", "mq.tag:management"]}
            },
            "client roles": {
                "resource_access": {
                    "shop-ui": {"roles": ["mq.write:shop/orders"]},
                    "account": {"roles": ["mq.configure:*/*"]},
                }
            },
            "requesting party": {
                "authorization": {
                    "permissions": [
                        {"rsname": "a", "scopes": ["mq.read:*/orders", "mq.tag:monitoring"]},
                        {"rsname": "b", "scopes": ["mq.write:shop/orders mq.configure:shop/orders"]},
                        {"rsname": "Default Resource"},
                    ]
                }
            },
            "variable in an alias": {"realm_access": {"roles": ["own"]}},
            "rich request": _details(["read", "monitoring", "fly"], ["cluster:m*/vhost:shop/queue:ord*"]),
            "rich request with a key": _details("write", "cluster:mq/exchange:amq.topic/routing-key:eu.*"),
            "rich request for another cluster": _details(
                ["read", "administrator"], ["cluster:x", "vhost:shop"]
            ),
            "rich request of another type": _details(["read"], ["cluster:mq"], "payment"),
        },
    ),
    "uaa": Provider(
        {"resource_server_id": "uaa-mq", "scope_claims": ["authorities"]},
        {"aud": ["uaa-mq", "shop"], "sub": "anna", "client_id": "shop", "cid": "shop", "zid": "uaa"},
        {
            "person": {"user_name": "a.berg", "scope": ["uaa-mq.read:*/*", "uaa-mq.tag:administrator"]},
            "client": {"sub": None, "authorities": ["uaa.resource", "uaa-mq.write:%2F/*"]},
            "variables": {"scope": ["uaa-mq.configure:shop/{sub}-*", "uaa-mq.write:shop/amq.topic/{sub}.*"]},
            "vhost in a name": {"scope": ["uaa-mq.read:shop/{vhost}-*"]},
            "claim as the vhost": {"scope": ["uaa-mq.read:{cid}/orders"]},
            "audiences in a text": {"aud": "shop uaa-mq", "scope": "uaa-mq.read:shop/orders"},
            "malformed scopes": {
                "scope": ["uaa-mq.read:*", "uaa-mq.read:*/*/*/*", "uaa-mq.eat:*/*", "read:*/*"]
            },
        },
    ),
}

VHOSTS = ("/", "shop")
NAMES = ("orders", "anna-1", "shop-1")
"""Of the queues and the exchanges that a token is tried on."""
ROUTING_KEYS = ("eu.1", "anna.1")
"""That it publishes to amq.topic with."""
