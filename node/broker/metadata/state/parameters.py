"""`metadata.parameters`: runtime parameters. Global parameters have the vhost '' and the component ''."""

# ruff: noqa: ARG002 - every handler takes `meta` and the fields of its command, in order

from collections.abc import Callable, Container
from typing import Any

from cluster.replication.state_machine import ApplyContext
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.policies.parameter import (
    CLUSTER_NAME,
    TRACE_RULE_COMPONENT,
    Parameter,
    ParameterKey,
    protection_parameter_name,
)
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart, check_name_size
from node.errors import NotFound, PreconditionFailed

PARAMETERS_MAX = 10_000


class Parameters(MetadataPart):
    ROW_KINDS = (RowKind.PARAMETER,)

    def __init__(self, context: MetadataContext) -> None:
        self._context = context
        self._parameters: dict[ParameterKey, Parameter] = {}
        # Told when a value is overwritten or deleted.
        self.on_replaced: list[Callable[[ParameterKey], None]] = []

    def in_vhost(self, vhost: str) -> list[Parameter]:
        """Without the broker's own records, which have a component but no vhost."""
        return [
            each
            for each in self._parameters.values()
            if each.vhost == vhost and (vhost or not each.component)
        ]

    def get(self, vhost: str, component: str, name: str) -> Parameter | None:
        return self._parameters.get((vhost, component, name))

    def of_components(self, components: Container[str]) -> list[Parameter]:
        return [each for each in self._parameters.values() if each.component in components]

    def cluster_name(self) -> str | None:
        parameter = self.get("", "", CLUSTER_NAME)
        name = None if parameter is None else parameter.value
        return name if isinstance(name, str) else None

    def is_vhost_protected(self, vhost: str) -> bool:
        """From deletion."""
        parameter = self.get("", "", protection_parameter_name(vhost))
        return parameter is not None and parameter.value is True

    # -- for the machine

    def handlers(self) -> Handlers:
        return {ChangeKind.SET_PARAMETER: self.apply_set, ChangeKind.CLEAR_PARAMETER: self.apply_clear}

    def apply_set(self, meta: ApplyContext, vhost: str, component: str, name: str, text: str) -> bool:
        old = self.store(meta, vhost, component, name, text)
        if old is not None and old.text != text:
            self._report_replaced(old)
        return old is None

    def store(self, meta: ApplyContext, vhost: str, component: str, name: str, text: str) -> Parameter | None:
        """Set a parameter without `on_replaced`. Returns the old one."""
        if vhost:
            self._context.require_vhost(vhost)
        check_name_size("parameter", name)
        current = self.get(vhost, component, name)
        if current is None and len(self._parameters) >= PARAMETERS_MAX:
            raise PreconditionFailed(f"there are {PARAMETERS_MAX} parameters, and no more are possible")
        uid = current.uid if current is not None else self._context.new_uid(meta)
        self._put(Parameter(uid, vhost, component, name, text))
        return current

    def apply_clear(self, meta: ApplyContext, vhost: str, component: str, name: str) -> None:
        parameter = self.get(vhost, component, name)
        if parameter is None:
            raise NotFound(f"no parameter '{name}' of component '{component}' in vhost '{vhost}'")
        self._drop(parameter)

    def drop_all_in(self, vhost: str) -> None:
        rules = [each for each in self.of_components((TRACE_RULE_COMPONENT,)) if not each.vhost]
        for parameter in self.in_vhost(vhost) + [each for each in rules if each.value["vhost"] == vhost]:
            self._drop(parameter)

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        self._put(Parameter(uid, *fields))

    def _put(self, parameter: Parameter) -> None:
        self._parameters[parameter[1:4]] = parameter
        self._context.rows.put(RowKind.PARAMETER, parameter.uid, parameter)

    def _drop(self, parameter: Parameter) -> None:
        del self._parameters[parameter[1:4]]
        self._context.rows.drop(RowKind.PARAMETER, parameter.uid)
        self._report_replaced(parameter)

    def _report_replaced(self, parameter: Parameter) -> None:
        for on_replaced in self.on_replaced:
            on_replaced(parameter[1:4])
