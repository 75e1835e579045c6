"""`/api/standby` of a running cluster: the reports of its standbys, and its retirement."""

import asyncio
from contextlib import suppress
from typing import Any, Final

from pydantic import Field

from cluster.cluster_time import SKEW_TOLERANCE_MS, TICK_MS
from node.broker.metadata import changes
from node.broker.metadata.sites import Retirement, Standby
from node.control.retiring import ACK_WAIT_MS_MAX
from node.errors import PreconditionFailed
from node.management.api import errors
from node.management.api.parsing.models import Count, Flag, LongCount, Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.standbys import HasClients, share_instants

STANDBY_TAG = Tag.STANDBY
CLIENTS_CLOSE_S_MAX: Final = ACK_WAIT_MS_MAX / 1000 + 3
"""How long a retirement waits for the nodes to close their clients, and to commit the last acks of these."""


class ReportBody(Model):
    cluster_id: str = Field(description="Of the cluster that the standby has a copy of.")
    instant_ms: Count = Field(description="The instant that its copy holds.")
    age_ms_max: LongCount = Field(60_000, description="An older copy raises the alarm `standby_behind`.")


class RetirementBody(Model):
    cluster_id: str = Field(description="Of the cluster that is meant.")
    successor: str = Field(description="The name of the standby that takes over.")
    is_forced: Flag = Field(False, description="The successor has been promoted already.")
    claim: str = Field("", description="A random word, which tells this promotion from any other.")


class StandbyState(Resource, path="standby", read_tag=STANDBY_TAG):
    """The cluster's part in a switch between sites."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its `role`, `predecessor` and `retirement`, its `standbys` with their ages, and `has_replicas`."""
        await share_instants(request.node.stats)
        return request.node.status.status().standby or {}


class StandbyReport(Resource, path="standby/standbys/{name}", write_tag=STANDBY_TAG, serves_retired=True):
    """One standby of this cluster."""

    @takes(ReportBody)
    async def put(self, request: ApiRequest) -> None:
        """Report the instant that it holds. 409 if its copy is of another cluster."""
        name, body, view = request["name"], request.body(ReportBody), request.view
        _check_cluster_id(request, body.cluster_id)
        instant_ms = min(body.instant_ms, view.wall_ms() + SKEW_TOLERANCE_MS)
        standby: Standby | None = request.metadata.standbys.get(name)
        if standby is None or standby.age_ms_max != body.age_ms_max:
            await request.change(
                f"standby {name!r}: follows this cluster",
                lambda request_id: changes.set_standby(request_id, name, instant_ms, body.age_ms_max),
            )
        else:
            request.node.actions.note_standby_instants([(standby.uid, instant_ms)])
            await share_instants(request.node.stats)

    async def delete(self, request: ApiRequest) -> None:
        """Forget one that is gone, which ends its alarm. Only administrators may. Its next report brings it back."""
        request.require_tag(Tag.ADMINISTRATOR)
        name = errors.found_or_404(request.metadata.standbys.get(request["name"])).name
        await request.change(
            f"standby {name!r}: forgotten", lambda request_id: changes.forget_standby(request_id, name)
        )


class ClusterRetirement(Resource, path="standby/retirement", write_tag=STANDBY_TAG, serves_retired=True):
    """The retirement of this cluster."""

    @takes(RetirementBody)
    async def put(self, request: ApiRequest) -> dict[str, Any]:
        """Close all clients, and take no more. It answers when no node can confirm or deliver a message any more.

        It may be repeated. 409 if this is another cluster, or if it is retired for another successor or claim.
        """
        body = request.body(RetirementBody)
        _check_cluster_id(request, body.cluster_id)
        if not (await _retire(request, body, is_final=False)).is_final:
            with suppress(TimeoutError):
                async with asyncio.timeout(CLIENTS_CLOSE_S_MAX):
                    while (await request.node.queries.ask_all(HasClients())).rows:  # noqa: ASYNC110 - it polls peers
                        await asyncio.sleep(TICK_MS / 1000)
        return (await _retire(request, body, is_final=True))._asdict()

    async def delete(self, request: ApiRequest) -> None:
        """Serve clients again. If the successor has been promoted, two clusters then serve the same messages."""
        await request.change("the retirement of the cluster: cleared", changes.clear_retirement)


class Promotion(Resource, path="standby/promotion", write_tag=Tag.ADMINISTRATOR, serves_retired=True):
    """The promotion of a standby."""

    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Let a standby take over; with `force`, even if its primary cannot be retired first.

        A cluster that was promoted already answers as if it had just been. Any other answers 409.
        """
        state = request.node.status.status().standby or {}
        if state.get("role") != "primary" or state["predecessor"] is None:
            reason = "this cluster is no standby: give the address of a node that has the setting standby_of"
            raise errors.ApiError(409, "not_a_standby", reason)
        known = {name: state[name] for name in ("cluster_id", "predecessor")}
        return known | {"age_ms": 0, "streams": [], "notes": ["this cluster was promoted already"]}


async def _retire(request: ApiRequest, body: RetirementBody, *, is_final: bool) -> Retirement:
    step = "is retired" if is_final else "closes its clients"
    try:
        retirement: Retirement = await request.change(
            f"the cluster {step}, for its successor {body.successor!r}",
            lambda request_id: changes.retire_cluster(
                request_id, body.successor, is_final=is_final, is_forced=body.is_forced, claim=body.claim
            ),
        )
    except PreconditionFailed as error:
        if request.metadata.standbys.retirement is None:
            raise
        raise errors.ApiError(409, "conflict", error.text) from None
    return retirement


def _check_cluster_id(request: ApiRequest, cluster_id: str) -> None:
    own = request.node.backups.cluster_id
    if cluster_id != own:
        raise errors.ApiError(409, "conflict", f"this is the cluster {own}, and not {cluster_id}")
