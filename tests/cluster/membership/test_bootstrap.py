"""A cluster is founded once, when all of its nodes are there, and a node with an empty store finds its cluster."""

import pytest

from cluster.membership.bootstrap import (
    NO_STORE,
    BootstrapRecord,
    DiscoveryReply,
    advertised_store_id,
    choose_cluster,
    may_delete_quarantined,
)

KNOWN = BootstrapRecord("c1", ("s1", "s2", "s3"))


def draw() -> str:
    return "new"


def test_first_node_bootstraps_the_cluster_when_all_stores_are_empty() -> None:
    """The founding names the store of every node, in the order of the nodes."""
    others = {3: DiscoveryReply("s3", None), 2: DiscoveryReply("s2", None)}
    assert choose_cluster(1, "s1", others, draw) == BootstrapRecord("new", ("s1", "s2", "s3"))


def test_nobody_bootstraps_while_a_node_does_not_answer() -> None:
    """The silent node may have all the data: a configuration that grew from one node to three looks like this."""
    assert choose_cluster(1, "s1", {2: DiscoveryReply("s2", None), 3: None}, draw) is None


def test_other_nodes_wait_for_the_first_one() -> None:
    """Two nodes that found at the same time would make two clusters."""
    assert (
        choose_cluster(2, "s2", {1: DiscoveryReply("s1", None), 3: DiscoveryReply("s3", None)}, draw) is None
    )


def test_node_joins_the_cluster_that_somebody_knows() -> None:
    """One answer is enough, also for the first node, and also while others are away."""
    for node in (1, 2):
        assert choose_cluster(node, "x", {3: DiscoveryReply("s3", KNOWN), 4: None}, draw) == KNOWN


def test_single_node_bootstraps_at_once() -> None:
    """There is nobody to ask."""
    assert choose_cluster(1, "s1", {}, draw) == BootstrapRecord("new", ("s1",))


@pytest.mark.parametrize("member_of", ["c1", ""])
def test_former_member_bootstraps_no_cluster(member_of: str) -> None:
    """Neither alone nor with new nodes, even if it does not know which cluster it was a member of."""
    assert choose_cluster(1, "s1", {}, draw, member_of) is None
    assert choose_cluster(1, "s1", {2: DiscoveryReply("s2", None)}, draw, member_of) is None


def test_new_node_bootstraps_no_cluster_with_a_former_member() -> None:
    """The first node has lost its whole volume, and the quarantined store of another one has the data."""
    others = {2: DiscoveryReply("s2", None), 3: DiscoveryReply(advertised_store_id("s3", "c1"), None)}
    assert choose_cluster(1, "s1", others, draw) is None


def test_former_member_joins_only_its_own_cluster() -> None:
    other = DiscoveryReply("s2", BootstrapRecord("c2", (NO_STORE, "s2", "s3")))
    assert choose_cluster(1, "x", {2: other, 3: None}, draw, "c1") is None
    assert choose_cluster(1, "x", {2: other, 3: DiscoveryReply("s3", KNOWN)}, draw, "c1") == KNOWN


@pytest.mark.parametrize(
    ("cluster", "recovering", "expected"),
    [("c1", 0, True), ("c1", 1, False), ("c2", 0, False), ("", 0, False)],
)
def test_quarantined_store_is_replaced_only_by_all_data_of_its_cluster(
    cluster: str, recovering: int, expected: bool
) -> None:
    assert may_delete_quarantined(cluster, KNOWN, recovering) == expected


def test_only_the_store_of_the_bootstrap_is_a_founder() -> None:
    """A later store of the same node is empty because the earlier one was lost."""
    assert KNOWN.is_founder(2, "s2")
    assert not KNOWN.is_founder(2, "other")
    assert not KNOWN.is_founder(4, "s4")
