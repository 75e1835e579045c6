"""Boolean formulas as reduced, ordered binary decision diagrams: equivalent formulas are the same number."""

from collections.abc import Callable
from typing import Final

from node.broker.regex.trampoline import Call, run

Formula = int
FALSE: Final[Formula] = 0
TRUE: Final[Formula] = 1


class Formulas:
    """Variables are numbers from 0 on, and the highest one is tested first.

    Args:
        spend: called for each step of work; it raises when the budget is used up.

    Attributes:
        nodes: for each formula its first variable, and what is left if that is true, and if it is false.
        tags: for each formula, the bits of all its variables.
    """

    def __init__(self, spend: Callable[[], None]) -> None:
        self.nodes: list[tuple[int, Formula, Formula]] = [(-1, FALSE, FALSE), (-1, TRUE, TRUE)]
        self.tags = [0, 0]
        self._spend_work_budget = spend
        self._variable_tags: list[int] = []
        self._formula_by_node: dict[tuple[int, Formula, Formula], Formula] = {}
        self._if_then_else_cache: dict[tuple[Formula, Formula, Formula], Formula] = {}

    def new_variable(self, tag: int) -> Formula:
        """The formula that is true if the next variable is. Args: tag: any bits."""
        self._variable_tags.append(tag)
        return self._node(len(self._variable_tags) - 1, TRUE, FALSE)

    def choose(self, condition: Formula, then: Formula, otherwise: Formula) -> Formula:
        """If-then-else, of which AND, OR and NOT are special cases."""
        formula = self._lookup(condition, then, otherwise)
        return formula if formula is not None else run(self._shannon_expand((condition, then, otherwise)))

    def _lookup(self, condition: Formula, then: Formula, otherwise: Formula) -> Formula | None:
        """The result of `choose`, if it is trivial or memoized."""
        if condition == TRUE or then == otherwise:
            return then
        if condition == FALSE:
            return otherwise
        if then == TRUE and otherwise == FALSE:
            return condition
        return self._if_then_else_cache.get((condition, then, otherwise))

    def _shannon_expand(self, key: tuple[Formula, Formula, Formula]) -> Call[Formula]:
        """Shannon expansion of `choose` on the top variable."""
        self._spend_work_budget()
        nodes = self.nodes
        top = max(nodes[key[0]][0], nodes[key[1]][0], nodes[key[2]][0])
        a, b, c = [nodes[each] if nodes[each][0] == top else (0, each, each) for each in key]
        if (if_true := self._lookup(a[1], b[1], c[1])) is None:
            if_true = yield self._shannon_expand((a[1], b[1], c[1]))
        if (if_false := self._lookup(a[2], b[2], c[2])) is None:
            if_false = yield self._shannon_expand((a[2], b[2], c[2]))
        formula = self._if_then_else_cache[key] = self._node(top, if_true, if_false)
        return formula

    def holds_if_all_false(self, formula: Formula) -> bool:
        """Whether it is true if all variables are false."""
        while formula > TRUE:
            formula = self.nodes[formula][2]
        return formula == TRUE

    def _node(self, variable: int, if_true: Formula, if_false: Formula) -> Formula:
        if if_true == if_false:
            return if_true
        node = (variable, if_true, if_false)
        if node not in self._formula_by_node:
            self._formula_by_node[node] = len(self.nodes)
            self.nodes.append(node)
            self.tags.append(self._variable_tags[variable] | self.tags[if_true] | self.tags[if_false])
        return self._formula_by_node[node]
