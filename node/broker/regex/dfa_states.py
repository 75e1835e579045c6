"""The states of the deterministic automaton of a pattern, and the step from one to the next.

A thread is a node that reads a character, with the goal that it is on its way to. Each thread is a variable that means
"the rest of the name takes this thread to its goal". A state is a formula of these variables:

- A choice is OR, a lookahead is AND, and a negative one is AND NOT.
- In an atomic group, a branch counts only if no earlier branch reaches the end of the group.
- A lookbehind has a tracker: a second formula, to which a thread is added at each position. The lookbehind holds
  where one of them is at its goal.

To read a character, each variable is replaced by the formula of what follows it. At the end of the name all variables
are false. Equal formulas are one state, so the number of states is finite.
"""

from typing import Final, NamedTuple

from node.broker.regex.bdd import FALSE, TRUE, Formula, Formulas
from node.broker.regex.nfa import Assert, ConsumeCharacter, Goal, LoopBack, LoopEntry, Nfa, Node, Split
from node.broker.regex.syntax_tree import TOO_COMPLEX_MESSAGE, PatternError
from node.broker.regex.trampoline import Call, run

WORK_MAX: Final = 100_000
"""Bounds the time of one compilation: steps that are not memoized."""
LIST_WORK_MAX: Final = 250_000
"""The same for a pattern with alternatives. It is enough for a list of words that fills the longest pattern."""

LookbehindConditions = tuple[Formula, ...]
"""For each lookbehind, under which condition it holds at a position. It can depend on what follows."""


class DfaState(NamedTuple):
    """Args: formula: whether the pattern matches; trackers: of the lookbehinds."""

    formula: Formula
    trackers: tuple[Formula, ...]


class DfaBuilder:
    """Computes DFA states on demand. Methods raise PatternError when `work_max` is spent.

    A character is given as the bits of all charsets of the automaton that contain it.
    """

    def __init__(self, nfa: Nfa, work_max: int) -> None:
        self._nfa = nfa
        self._spend_work_budget = _WorkLimit(work_max).spend
        self._formulas = Formulas(self._spend_work_budget)
        self._lookbehind_index_by_goal = {
            goal: index for index, (_, goal) in enumerate(nfa.lookbehinds.values())
        }
        self._thread_by_variable: list[tuple[ConsumeCharacter | Goal, Goal]] = []  # by variable
        self._variable_by_thread: dict[tuple[ConsumeCharacter | Goal, Goal], Formula] = {}
        self._closures: dict[tuple[Node, Goal, LookbehindConditions, frozenset[Split]], Formula] = {}
        self._advance_cache: dict[tuple[Formula, int, LookbehindConditions], Formula] = {}
        self._goal_condition_cache: dict[tuple[Formula, Goal], Formula] = {}

    def first(self) -> DfaState:
        trackers, behind = self._advance_lookbehinds((FALSE,) * len(self._lookbehind_index_by_goal), 0)
        return DfaState(run(self._closure(self._nfa.start, self._nfa.goal, behind)), trackers)

    def after(self, state: DfaState, character: int) -> DfaState:
        if state.formula in (FALSE, TRUE):
            return DfaState(state.formula, ())
        self._spend_work_budget()
        trackers, behind = self._advance_lookbehinds(state.trackers, character)
        formula = run(self._advance(state.formula, character, behind))
        return DfaState(formula, () if formula in (FALSE, TRUE) else trackers)

    def charsets_read(self, state: DfaState) -> int:
        """The bits of a character that the next state depends on."""
        bits = 0
        for formula in (state.formula, *state.trackers):
            bits |= self._formulas.tags[formula]
        return bits

    def is_accepting(self, state: DfaState) -> bool:
        """Whether a name that ends here matches."""
        return self._formulas.holds_if_all_false(state.formula)

    def _advance_lookbehinds(
        self, trackers: tuple[Formula, ...], character: int
    ) -> tuple[tuple[Formula, ...], LookbehindConditions]:
        """Advance the lookbehinds. Each depends only on those before it."""
        advanced: list[Formula] = []
        behind: LookbehindConditions = ()
        for tracker, (start, goal) in zip(trackers, self._nfa.lookbehinds.values(), strict=True):
            self._spend_work_budget()
            running = run(self._advance(tracker, character, behind))
            advanced.append(self._formulas.choose(running, TRUE, run(self._closure(start, goal, behind))))
            behind += (run(self._goal_condition(advanced[-1], goal)),)
        return tuple(advanced), behind

    def _advance(self, formula: Formula, character: int, behind: LookbehindConditions) -> Call[Formula]:
        if formula in (FALSE, TRUE):
            return formula
        key = (formula, character & self._formulas.tags[formula], behind)
        if key not in self._advance_cache:
            self._spend_work_budget()
            variable, if_true, if_false = self._formulas.nodes[formula]
            node, goal = self._thread_by_variable[variable]
            advanced = yield self._advance(if_false, character, behind)
            if isinstance(node, ConsumeCharacter) and character & node.bit:
                continuation = yield self._closure(node.following, goal, behind)
                advanced = self._formulas.choose(
                    continuation, (yield self._advance(if_true, character, behind)), advanced
                )
            self._advance_cache[key] = advanced
        return self._advance_cache[key]

    def _goal_condition(self, tracker: Formula, goal: Goal) -> Call[Formula]:
        """Under which condition a thread of a lookbehind is at its goal."""
        if tracker in (FALSE, TRUE):
            return tracker
        if (tracker, goal) not in self._goal_condition_cache:
            self._spend_work_budget()
            variable, if_true, if_false = self._formulas.nodes[tracker]
            node, its_goal = self._thread_by_variable[variable]
            # Threads with other goals belong to lookaheads and atomic groups inside the lookbehind.
            value = (
                self._variable_by_thread[node, its_goal]
                if its_goal is not goal
                else TRUE
                if node is goal
                else FALSE
            )
            self._goal_condition_cache[tracker, goal] = self._formulas.choose(
                value,
                (yield self._goal_condition(if_true, goal)),
                (yield self._goal_condition(if_false, goal)),
            )
        return self._goal_condition_cache[tracker, goal]

    def _closure(
        self, node: Node, goal: Goal, behind: LookbehindConditions, begun: frozenset[Split] = frozenset()
    ) -> Call[Formula]:
        """The formula of "this node leads to the goal". Args: begun: loops whose iteration has read nothing yet."""
        if isinstance(node, ConsumeCharacter):
            return self._variable(node, goal)
        key = (node, goal, behind, begun)
        if key in self._closures:
            return self._closures[key]
        self._spend_work_budget()
        choose, formula = self._formulas.choose, FALSE
        match node:
            case Goal(following) if following is not None and node is not goal:
                formula = yield self._closure(following, goal, behind, begun)
            case Goal():
                formula = self._variable(node, goal) if node.is_behind else TRUE
            case LoopEntry(loop, following):
                formula = yield self._closure(following, goal, behind, begun | {loop})
            case LoopBack(loop, following):
                formula = yield self._closure(
                    following if loop in begun else loop, goal, behind, begun - {loop}
                )
            case Assert(start, inner, is_negated, following):
                holds = (
                    behind[self._lookbehind_index_by_goal[inner]]
                    if inner.is_behind
                    else (yield self._closure(start, inner, behind))
                )
                holds = choose(holds, FALSE, TRUE) if is_negated else holds
                formula = holds and choose(
                    holds, (yield self._closure(following, goal, behind, begun)), FALSE
                )
            case Split(branches, inner):
                for branch in reversed(branches):
                    self._spend_work_budget()
                    taken = yield self._closure(branch, goal, behind, begun)
                    if inner is goal:
                        formula = choose(taken, TRUE, formula)
                    else:  # in an atomic group
                        formula = choose((yield self._closure(branch, inner, behind, begun)), taken, formula)
        self._closures[key] = formula
        return formula

    def _variable(self, node: ConsumeCharacter | Goal, goal: Goal) -> Formula:
        if (node, goal) not in self._variable_by_thread:
            self._thread_by_variable.append((node, goal))
            tag = node.bit if isinstance(node, ConsumeCharacter) else 0
            self._variable_by_thread[node, goal] = self._formulas.new_variable(tag)
        return self._variable_by_thread[node, goal]


class _WorkLimit:
    """Apart from the builder, because its formulas spend too: a cycle would keep all their tables in memory."""

    def __init__(self, work_max: int) -> None:
        self._work_left = work_max

    def spend(self) -> None:
        self._work_left -= 1
        if self._work_left < 0:
            raise PatternError(TOO_COMPLEX_MESSAGE)
