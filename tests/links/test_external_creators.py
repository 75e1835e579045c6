"""Warren does not learn that the account of a token or a directory is closed, so its links are marked or refused."""

from dataclasses import replace

import pytest

from node.links.permissions import UNCHECKED_CREATOR_REFUSAL
from node.management.interfaces import Caller
from node.management.links import LinkChanges
from node.management.view.node import NodeView
from node.session.access.remote_grant import RemoteGrant
from node.session.access.token_scopes import Grant
from tests.links.managed import LOCAL, NAMES, Site, value_of
from tests.node.parts import context_of

TAGS = ("administrator",)
GRANTS = {"token": Grant((), TAGS, 0), "server": RemoteGrant(None, TAGS, frozenset())}
OWN_LOGINS = value_of(src_uri="amqp://u:p@/", dest_uri="amqp://there")


def changes_of(site, source="token"):
    return LinkChanges(NodeView(site.here.core), Caller("olga", TAGS, GRANTS[source]))


def restart_without_trust(site):
    site.manager.abort()
    context = context_of(site.here.core)
    context.options = replace(context.options, trusts_external_link_creators=False)
    site.start_manager()
    site.wait(2)


@pytest.mark.parametrize("source", GRANTS)
def test_link_is_marked_and_without_trust_waits_for_a_stored_creator(source):
    site = Site()
    site.submit(changes_of(site, source).set(NAMES, LOCAL)(0))
    assert (site.row["state"], site.row["unchecked_creator"]) == ("running", True)
    restart_without_trust(site)
    site.here.client().publish("in", b"waits")
    site.wait(2)
    assert (site.row["state"], site.row["reason"]) == ("failed", UNCHECKED_CREATOR_REFUSAL)
    assert site.here.bodies("out") == []
    site.shovel()
    assert (site.row["unchecked_creator"], site.here.bodies("out")) == (False, [b"waits"])


def test_without_trust_only_links_with_their_own_logins_are_accepted():
    site = Site()
    changes_of(site).check(NAMES, LOCAL)
    restart_without_trust(site)
    with pytest.raises(ValueError, match="trust_external_link_creators is false"):
        changes_of(site).check(NAMES, LOCAL)
    with pytest.raises(ValueError, match="trust_external_link_creators is false"):
        changes_of(site).check(("/", "federation-upstream", "u"), {"uri": "amqp://there"})
    changes_of(site).check(NAMES, OWN_LOGINS)
    site.submit(changes_of(site).set(NAMES, OWN_LOGINS)(0))
    assert not site.row["unchecked_creator"]


def test_link_of_the_definitions_file_runs_without_trust():
    site = Site()
    restart_without_trust(site)
    site.shovel(user=None)
    assert (site.row["state"], site.row["unchecked_creator"]) == ("running", False)
