"""What a standby node says of itself: `/status`, its alarms, its metrics, and who may see them."""

from dataclasses import asdict, replace

from node.auth.client_address import RelayedAddress, route_of
from node.auth.local_login import LocalLogin
from node.config.settings import Config
from node.management.api.request import Tag
from node.management.interfaces import AlarmStatus, Caller, Metric, NodeStatus, WarningStatus
from node.management.queries import read_row
from node.management.scrubs import ScrubStatus
from node.runtime.bootstrap_status import BootstrapStatus
from node.runtime.processes.siblings import Siblings
from node.runtime.standby.following import now_ms
from node.runtime.standby.holder import CopyHolder
from node.runtime.standby.primary_client import Json
from node.session.access.token_scopes import Identity, TryLater
from node.storage.site_record import DELETION_ADVICE, retired_directories


class StandbyStatus(BootstrapStatus):
    """Attributes: holder: None while the node is no standby: it looks for a living cluster, or joins or founds one."""

    def __init__(self, config: Config, siblings: Siblings, local_login: LocalLogin | None) -> None:
        super().__init__(config, siblings)
        self._local_login = local_login
        self.holder: CopyHolder | None = None

    def site(self, holder: CopyHolder) -> Json:
        """The answer to `GET /api/standby`."""
        state, age_ms_max = holder.state, 1000 * self._config.standby_age_s_max
        age_ms = self.age_ms(state.instant_ms)
        is_too_old = (now_ms() - self._since_ms if age_ms is None else age_ms) > age_ms_max
        return {
            "role": "standby",
            "cluster_id": "",
            "cluster_name": self._config.cluster_name,
            "predecessor": None,
            "retirement": None,
            "standbys": [],
            "has_replicas": False,
            "following": {field: value for field, value in asdict(state).items() if field != "scrub"}
            | {"age_ms": age_ms, "age_ms_max": age_ms_max, "is_too_old": is_too_old},
        }

    @staticmethod
    def age_ms(instant_ms: int | None) -> int | None:
        return None if instant_ms is None else max(0, now_ms() - instant_ms)

    def status(self) -> NodeStatus:
        if self.holder is None:
            return super().status()
        status, site = super().status(), self.site(self.holder)
        warnings = status.warnings + [
            WarningStatus("retired_data", f"{path} has the data of a retired cluster: {DELETION_ADVICE}")
            for path in retired_directories(self._config.data)
        ]
        alarms, scrub = self._alarms(site["following"]), scrub_of(self.holder)
        if scrub is not None:
            since_ms = now_ms() - (scrub.began_ago_ms or 0)
            if found := scrub.damage_alarm():
                alarms.append(AlarmStatus("damaged_store", found.text.full, since_ms))
            if found := scrub.scrub_alarm():
                alarms.append(AlarmStatus("scrub", found.text.full, since_ms))
            status = replace(status, scrub=scrub.row(self.holder.state.node))
        return replace(status, alarms=alarms, warnings=warnings, standby=site)

    def _alarms(self, following: Json) -> list[AlarmStatus]:
        alarms, error = [], following["error"]
        if following["state"] == "stopped":
            text = f"this standby does not follow: {error}"
            alarms.append(AlarmStatus("standby_stopped", text, following["error_since_ms"]))
        if following["is_too_old"]:
            age_ms = following["age_ms"]
            what = "there is no whole copy yet" if age_ms is None else f"the copy is {age_ms // 1000} s old"
            advice = (
                f"{error}; mend that, or if the primary is lost, run `warren standby promote --force`"
                if error
                else "wait for the round that runs; if this recurs, give the standby a faster network or disk"
            )
            since_ms = (following["instant_ms"] or self._since_ms) + following["age_ms_max"]
            alarms.append(AlarmStatus("standby_behind", f"{what}: {advice}", since_ms))
        return alarms

    def metrics(self) -> list[Metric]:
        if self.holder is None:
            return []
        state = self.holder.state
        labels = {"standby": state.name}
        return [
            Metric.gauge(
                "standby_instant_timestamp_seconds",
                "The copy has all that was confirmed before this time.",
                [] if state.instant_ms is None else [(labels, state.instant_ms / 1000)],
            ),
            Metric.counter(
                "standby_received_bytes", "Data received in rounds.", [(labels, state.received_bytes)]
            ),
            Metric.counter("standby_rounds", "Rounds that were applied.", [(labels, state.rounds)]),
            Metric.counter("standby_errors", "Rounds and reports that failed.", [(labels, state.errors)]),
            *(scrub_of(self.holder) or ScrubStatus()).metrics(),
        ]

    async def identify(self, user: str, password: str, address: str) -> Identity | str:  # type: ignore[override]  # the base class knows nobody
        """For `/status` from another machine."""
        caller = await self.log_in(user, password, address)
        if isinstance(caller, str):
            return caller
        if Tag.MONITORING.holders.isdisjoint(caller.tags):
            return "the user needs the tag monitoring or administrator"
        return Identity(caller.name)

    async def log_in(self, user: str, password: str, address: str) -> Caller | str:
        """The user with its tags, or the reason for the refusal."""
        if (holder := self.holder) is None:
            return TryLater("this node is starting, or joins its cluster")
        local = self._local_login and self._local_login.identify(password, address)
        if local is not None and local.grant is not None:
            return Caller(local.user, local.grant.tags)
        question = {"about": "login", "user": user, "password": password, "address": address}
        origin = {"is_relayed": isinstance(address, RelayedAddress), "hops": route_of(address)[1:]}
        answer = await holder.ask(question | origin)
        if answer is None:
            return TryLater(holder_silent_text(holder))
        if "refusal" in answer:
            return TryLater(answer["refusal"]) if answer["is_undecided"] else str(answer["refusal"])
        return Caller(answer["name"], tuple(answer["tags"]))


def scrub_of(holder: CopyHolder) -> ScrubStatus | None:
    """None: there is no whole copy."""
    fields = holder.state.scrub
    return read_row(ScrubStatus, fields) if fields else None


def holder_silent_text(holder: CopyHolder) -> str:
    node = f"node {holder.state.node}" if holder.state.node else "the first node of peers"
    return (
        f"this node is of a standby, and {node}, which has the copy and its accounts, does not answer as one"
    )
