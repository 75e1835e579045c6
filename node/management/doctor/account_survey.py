"""One pass over all users and permissions."""

import asyncio
from dataclasses import dataclass, field
from typing import Final

from node.broker.metadata.accounts.limits import has_any_limit
from node.broker.metadata.accounts.passwords import verify_password
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Scope
from node.system.cooperative import filter_cooperatively, yield_if_due

_MATCHING_ALL: Final = frozenset({".*", "^.*", ".*$", "^.*$", ".+", "^.+$", ".", "^"})


@dataclass(slots=True)
class AccountSurvey:
    """A user without tags is taken to be an application.

    Args:
        unrestricted: the applications that have all permissions, each with that vhost.
        unlimited_tenants: the vhosts of applications without any limit, if applications use several.
    """

    has_default_guest: bool = False
    policymakers: list[str] = field(default_factory=list)
    unrestricted: list[tuple[str, str]] = field(default_factory=list)
    unlimited_tenants: list[str] = field(default_factory=list)


async def survey_accounts(metadata: MetadataMachine) -> AccountSurvey:
    accounts, survey = metadata.accounts, AccountSurvey()
    if (guest := accounts.user("guest")) is not None:
        survey.has_default_guest = await asyncio.to_thread(verify_password, guest, "guest")
    policymakers = await filter_cooperatively(lambda user: "policymaker" in user.tags, accounts.users())
    survey.policymakers = [each.name for each in policymakers if "administrator" not in each.tags]
    is_unlimited: dict[str, bool] = {}
    for name, vhost, permission in accounts.permissions():
        await yield_if_due()
        if (user := accounts.user(name)) is None or user.tags:
            continue
        if _MATCHING_ALL.issuperset(permission):
            survey.unrestricted.append((name, vhost))
        limits = metadata.limits.of(Scope.VHOST, vhost), metadata.limits.of(Scope.USER, name)
        is_unlimited[vhost] = is_unlimited.get(vhost, False) or not any(map(has_any_limit, limits))
    if len(is_unlimited) > 1:
        survey.unlimited_tenants = [vhost for vhost, is_so in is_unlimited.items() if is_so]
    return survey
