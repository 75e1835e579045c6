"""Makes the queues of an import act as they did in the broker and the release that exported them."""

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from node.broker.metadata.machine import MetadataMachine
from node.broker.queue_arguments import DORMANT_IN_OLD_QUEUES, implies_unlimited_returns
from node.broker.version import Capability
from node.management.definitions.files import BEFORE_1_1_FIELD, ONLINE_ARGUMENTS_FIELD
from node.management.definitions.rabbitmq_policies import quorum_compat_arguments
from node.system.cooperative import map_cooperatively

PRODUCT: Final = "Warren"


async def keep_rules_of_source(
    metadata: MetadataMachine, definitions: Mapping[str, Any], vhost: str | None
) -> None:
    """Changes the list of queues in place. Malformed parts stay, for the plan to reject."""
    queues, policies = definitions.get("queues"), definitions.get("policies")
    if not isinstance(queues, list):
        return
    if definitions.get("product_name") != PRODUCT:
        # A rolling upgrade must not stop an import that release 1.0 takes. A new cluster has its version in a moment.
        is_upgrading = Capability.DEFINITIONS <= metadata.version < Capability.QUORUM_RULES
        if not is_upgrading and (rules := quorum_compat_arguments(definitions.get("rabbitmq_version"))):
            queues[:] = await map_cooperatively(
                partial(_with_quorum_arguments, metadata, vhost, rules), queues
            )
    elif str(definitions.get("product_version")).startswith(("0.", "1.0.")):
        is_implied = isinstance(policies, list) and any(
            await map_cooperatively(_has_unlimited_returns, policies)
        )
        queues[:] = await map_cooperatively(partial(_as_before_1_1, is_implied=is_implied), queues)


def _with_quorum_arguments(
    metadata: MetadataMachine, vhost: str | None, rules: Mapping[str, Any], queue: Any
) -> Any:
    """As live arguments, which a client need not declare. A queue that is there already stays as it is."""
    arguments = _get_table(queue, "arguments")
    if arguments.get("x-queue-type") != "quorum" or ONLINE_ARGUMENTS_FIELD in queue:
        return queue
    if metadata.topology.queue(vhost or str(queue.get("vhost")), str(queue.get("name"))) is not None:
        return queue
    return queue | {
        ONLINE_ARGUMENTS_FIELD: {name: value for name, value in rules.items() if name not in arguments}
    }


def _has_unlimited_returns(policy: Any) -> bool:
    return implies_unlimited_returns(
        {f"x-{key}": value for key, value in _get_table(policy, "definition").items()}
    )


def _as_before_1_1(queue: Any, *, is_implied: bool) -> Any:
    """`is_implied`: a policy of the file would give new queues unlimited returns."""
    arguments = _get_table(queue, "arguments")
    matters = (
        is_implied or implies_unlimited_returns(arguments) or not DORMANT_IN_OLD_QUEUES.isdisjoint(arguments)
    )
    return {BEFORE_1_1_FIELD: True} | queue if matters and isinstance(queue, dict) else queue


def _get_table(entity: Any, key: str) -> dict[str, Any]:
    table = entity.get(key) if isinstance(entity, dict) else None
    return table if isinstance(table, dict) else {}
