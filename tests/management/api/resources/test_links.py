"""Links over HTTP. Their manager is never ticked, so nothing is dialled."""

import pytest

from node.broker.metadata import changes
from node.broker.metadata.records import LinkPermissions
from node.broker.metadata.state import links
from node.links.notes import save_former_source
from node.management.interfaces import Caller
from node.management.links import LinkChanges
from node.session.access.token_scopes import Grant
from tests.links.managed import LOCAL, NAMES, value_of
from tests.management.api.client import ApiDriver

PARAMETER, PAUSE = "parameters/shovel/%2F/s", "links/%2F/shovel/s/pause"
WITH_FILE = value_of(dest_uri="amqps://far?keyfile=key.pem")


@pytest.fixture
def api():
    api = ApiDriver()
    api.add_vhost("other")
    api.add_user("pia", "policymaker", vhost="/")
    return api


def states(api):
    return [row["state"] for row in api("GET", "links").json]


def definitions(value):
    return {"parameters": [{"vhost": "/", "component": "shovel", "name": "s", "value": value}]}


def test_the_life_of_a_shovel(api, caplog):
    caplog.set_level("INFO")
    value = value_of(dest_uri="amqp://u:hush@far?password=hush")
    assert [api("PUT", PARAMETER, {"value": value}).status for _ in range(2)] == [201, 204]
    (status,) = api("GET", "shovels/%2F").json
    assert status.items() >= {"type": "dynamic", "state": "starting", "dest_uri": "amqp://far"}.items()
    assert "hush" not in f"{status}{api('GET', 'links').json}{caplog.text}"
    assert api("GET", "shovels/vhost/%2F/s").json["value"] == value
    assert api("PUT", PAUSE).status == 204
    assert api("GET", "shovels").json[0].items() >= {"state": "terminated", "reason": "paused"}.items()
    assert "resume it" in api("POST", "links/%2F/shovel/s/restart").json["reason"]
    for path in (PAUSE, "shovels/vhost/%2F/s/restart", "shovels/vhost/%2F/s"):
        assert api("DELETE", path).status == 204
    assert (states(api), api("PUT", PAUSE).status, api("GET", "links/none").status) == ([], 404, 404)


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (WITH_FILE, "only an administrator"),
        (value_of(src_uri="amqp:///other"), "may not connect"),
        ([], "an object"),
    ],
)
def test_what_one_may_not_set_one_may_not_resume(api, value, text):
    assert text in api("PUT", PARAMETER, {"value": value}, user="pia").json["reason"]
    api.core.submit(0, changes.set_parameter(0, *NAMES, value))
    assert text in api("DELETE", PAUSE, user="pia").json["reason"]
    assert states(api) == ["paused"]


def test_who_sets_it_becomes_its_creator(api):
    assert api("PUT", PARAMETER, {"value": WITH_FILE}).status == 201
    assert [api(method, PAUSE, user="pia").status for method in ("PUT", "DELETE")] == [204, 204]
    assert api("GET", "links").json[0]["creator"] == "guest"
    api("PUT", PARAMETER, {"value": LOCAL}, user="pia")
    assert api("GET", "links").json[0]["creator"] == "pia"


def test_who_sees_links(api):
    api.add_user("mo", "monitoring")
    api.add_user("ma", "management", vhost="other")
    api("PUT", "parameters/shovel/other/s", {"value": LOCAL})
    assert [len(api("GET", "links", user=user).json) for user in ("mo", "pia")] == [1, 0]
    assert [api("GET", "links/other", user=user).status for user in ("mo", "pia", "ma")] == [200, 401, 401]
    assert api("GET", "shovels/vhost/other/s", user="mo").status == 401


def test_a_token_lends_only_the_permissions_of_an_administrator(api):
    plain, admin = [
        LinkChanges(api.view, Caller("guest", tags, Grant((), tags, 0))) for tags in ((), ("administrator",))
    ]
    with pytest.raises(ValueError, match="name a user"):
        plain.check(NAMES, LOCAL)
    plain.check(NAMES, value_of(src_uri="amqp://u:p@/", dest_uri="amqp://far"))
    for caller, permissions in ((plain, LinkPermissions.NONE), (admin, LinkPermissions.ALL)):
        api.core.submit(0, caller.set(NAMES, LOCAL)(0))
        api.alone.turn()
        assert api.core.metadata.links.get(*NAMES).permissions == permissions


def test_a_shovel_that_would_change_sections_is_stored_and_says_why_it_does_not_run(api):
    value = value_of(dest_protocol="amqp10", dest_queue=None, dest_address="q", dest_properties={"to": "q"})
    assert api("PUT", PARAMETER, {"value": value}).status == 201
    assert "remove dest-properties" in api("GET", "shovels").json[0]["reason"]


def test_no_import_resumes_a_link(api):
    assert api("POST", "definitions?links=pasued", definitions(LOCAL)).status == 400
    for query, value in (("?links=paused", LOCAL), ("", LOCAL), ("", WITH_FILE)):
        assert api("POST", f"definitions{query}", definitions(value)).status == 204
        assert states(api) == ["paused"]


def test_an_import_starts_no_unchanged_parameter_of_an_earlier_release(api):
    api.core.submit(0, changes.set_parameter(0, *NAMES, LOCAL))
    assert (api("POST", "definitions", definitions(LOCAL)).status, states(api)) == (204, ["paused"])


def test_an_invalid_import_is_stored_but_replaces_no_link(api):
    assert "src-uri" in api("POST", "definitions", definitions({})).json["no_effect"][0]["reason"]
    api("POST", "definitions", definitions(LOCAL))
    assert "src-uri" in api("POST", "definitions", definitions({})).json["left_out"][0]["reason"]
    assert states(api) == ["starting"]


def test_giving_up_former_sources_is_audited(api):
    path = "links/%2F/shovel/s/former-sources"
    api("PUT", PARAMETER, {"value": LOCAL})
    assert api("DELETE", path).status == 404
    origin = {"value": value_of(src_queue=None, src_exchange="x"), "queue": "buffer", "bindings": []}
    api.core.submit(0, save_former_source(api.core.metadata.links.get(*NAMES), "s (former source 1)", origin))
    api.alone.turn()
    assert [api("DELETE", path).status for _ in range(2)] == [204, 404]
    assert "its former sources" in str(api("GET", "audit").json)


def test_the_limit_of_parameters(api, monkeypatch):
    monkeypatch.setattr(links, "LINK_PARAMETERS_MAX", 1)
    assert [api("PUT", PARAMETER + name, {"value": LOCAL}).status for name in "aba"] == [201, 400, 204]
    assert len(api("GET", "parameters").json) == 1


def test_a_paused_shovel_has_the_lag_of_a_source_that_the_caller_may_see(api):
    api("PUT", "permissions/other/guest", {"configure": ".*", "write": ".*", "read": ".*"})
    for vhost in ("%2F", "other"):
        api("PUT", f"queues/{vhost}/in", {"durable": True})
    api.connect().publish("in", b"1", b"2", b"3")
    for name, uri in (("here", "amqp://"), ("other", "amqp:///other"), ("remote", "amqp://far")):
        api("PUT", f"parameters/shovel/%2F/{name}", {"value": value_of(src_uri=uri)})
        api("PUT", f"links/%2F/shovel/{name}/pause")

    def lags(user):
        return {row["name"]: (row["backlog"], row["lag"]) for row in api("GET", "links", user=user).json}

    assert lags("guest") == {"here": (3, 3), "other": (0, 0), "remote": (None, 0)}
    assert lags("pia") == {"here": (3, 3), "other": (None, 0), "remote": (None, 0)}


@pytest.mark.parametrize(
    ("source", "warning"),
    [
        ({"src-queue": "in"}, None),
        ({"src-queue": "inn"}, "would create it"),
        ({"src-protocol": "amqp10", "src-address": "/queues/inn"}, "would create it"),
        ({"src-queue": "inn", "src-uri": "amqp://far"}, None),
        ({"src-exchange": "none"}, "would move nothing"),
        ({"src-exchange": "amq.topic"}, "give a binding key"),
        ({"src-exchange": "amq.topic", "src-exchange-key": "#"}, None),
        ({"src-exchange": "amq.fanout"}, None),
        ({"src-exchange": "x", "src-uri": "amqp://far"}, "give a binding key"),
    ],
)
def test_a_dry_run_finds_the_likely_mistakes_of_a_shovel(api, source, warning):
    for name in ("in", "out"):
        api("PUT", f"queues/%2F/{name}", {"durable": True})
    value = {"src-uri": "amqp://", "dest-uri": "amqp://", "dest-queue": "out"} | source
    warnings = api("PUT", f"dry-run/{PARAMETER}", {"value": value}).json["warnings"]
    assert [warning in each["reason"] for each in warnings] == ([] if warning is None else [True])
    assert states(api) == []


def test_a_dry_run_of_a_shovel_names_the_invalid_field(api):
    answer = api("PUT", f"dry-run/{PARAMETER}", {"value": value_of(dest_uri="nonsense")})
    assert (answer.status, list(answer.json["fields"])) == (400, ["dest-uri"])
