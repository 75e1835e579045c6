"""Thompson's construction: from a syntax tree to an NFA with assertions.

The pattern, each lookaround and each atomic group ends in a `Goal` of its own. Nodes are equal only to themselves.
"""

from collections.abc import Hashable
from dataclasses import dataclass
from typing import Final

from node.broker.regex import syntax_tree
from node.broker.regex.charsets import ANY, Charset
from node.broker.regex.syntax_tree import PatternError, Tree
from node.broker.regex.trampoline import Call, run

SIZE_MAX: Final = 10_000
"""Parts of a pattern, with its counted repetitions expanded."""


@dataclass(slots=True, eq=False)
class Goal:
    """Args: following: where the pattern continues after an atomic group."""

    following: Node | None = None
    is_behind: bool = False


@dataclass(slots=True, eq=False)
class ConsumeCharacter:
    """Reads one character. Args: bit: of its charset in `Nfa.charsets`."""

    bit: int
    following: Node


@dataclass(slots=True, eq=False)
class Split:
    """Args: branches: the preferred one first; goal: the innermost one around this node."""

    branches: list[Node]
    goal: Goal


@dataclass(slots=True, eq=False)
class LoopEntry:
    """Begins an iteration of a loop."""

    loop: Split
    following: Node


@dataclass(slots=True, eq=False)
class LoopBack:
    """Ends an iteration. One that has read nothing leaves the loop, as in PCRE."""

    loop: Split
    following: Node


@dataclass(slots=True, eq=False)
class Assert:
    """Continues if a lookaround matches here, or (`is_negated`) if it does not."""

    start: Node
    goal: Goal
    is_negated: bool
    following: Node


type Node = Goal | ConsumeCharacter | Split | LoopEntry | LoopBack | Assert


class Nfa:
    """Matches a pattern anywhere in a name. Raises PatternError if it would be too large.

    Args:
        shares_tails: equal parts with the same continuation become one node. Otherwise the DFA of `^(.*a.*|.*b.*)$`
            has to remember which of the words it has seen, and doubles with each.

    Attributes:
        lookbehinds: the start and the goal of each. One that is inside another comes before it.
        charsets: all that are read, each with a bit of its own.
    """

    def __init__(self, tree: Tree, *, shares_tails: bool = False) -> None:
        self.lookbehinds: dict[Hashable, tuple[Node, Goal]] = {}
        self.charsets: dict[Charset, int] = {}
        self._size = 0
        self._loops: list[Split] = []
        # By the identity of a tree: to hash a large one again for each repetition would take long.
        self._charset_bit_by_tree: dict[int, int] = {}
        self._lookaround_by_tree: dict[int, tuple[Node, Goal]] = {}
        self._shape_by_tree: dict[int, int] = {}
        self._shapes: dict[Hashable, int] = {}
        self._tails: dict[tuple[int, Node, Goal], Node] | None = {} if shares_tails else None
        self.goal = Goal()
        anywhere = syntax_tree.Repeat(syntax_tree.Character(ANY), 0, None)
        self.start = run(self._build(syntax_tree.Concatenation((anywhere, tree)), self.goal, self.goal))

    def __del__(self) -> None:
        """Each loop is a cycle of references, and a node's garbage collector hardly ever looks at old objects."""
        for loop in self._loops:
            loop.branches.clear()

    def _build(self, tree: Tree, following: Node, goal: Goal) -> Call[Node]:
        if self._tails is None or not _is_worth_sharing(tree):
            return (yield from self._build_new(tree, following, goal))
        if id(tree) not in self._shape_by_tree:
            key = syntax_tree.hashable_key(tree)
            self._shape_by_tree[id(tree)] = self._shapes.setdefault(key, len(self._shapes))
        tail = (self._shape_by_tree[id(tree)], following, goal)
        if tail in self._tails:
            self._count_part()
        else:
            self._tails[tail] = yield from self._build_new(tree, following, goal)
        return self._tails[tail]

    def _count_part(self) -> None:
        self._size += 1
        if self._size > SIZE_MAX:
            raise PatternError("its repetitions are too long")

    def _build_new(self, tree: Tree, following: Node, goal: Goal) -> Call[Node]:
        self._count_part()
        match tree:
            case syntax_tree.Character(charset):
                if id(tree) not in self._charset_bit_by_tree:
                    self._charset_bit_by_tree[id(tree)] = self.charsets.setdefault(
                        charset, 1 << len(self.charsets)
                    )
                return ConsumeCharacter(self._charset_bit_by_tree[id(tree)], following)
            case syntax_tree.Concatenation(items):
                for item in reversed(items):
                    following = yield self._build(item, following, goal)
                return following
            case syntax_tree.Alternation(options):
                branches: list[Node] = []
                for option in options:
                    branches.append((yield self._build(option, following, goal)))  # noqa: PERF401 - no yield in a comprehension
                return Split(branches, goal)
            case syntax_tree.Repeat():
                return (yield from self._build_repeat(tree, following, goal))
            case syntax_tree.Atomic(body):
                end = Goal(following)
                start: Node = yield self._build(body, end, end)
                return start
            case syntax_tree.Lookaround():
                start, end = yield self._build_lookaround(tree)
                return Assert(start, end, tree.is_negated, following)

    def _build_lookaround(self, tree: syntax_tree.Lookaround) -> Call[tuple[Node, Goal]]:
        if id(tree) in self._lookaround_by_tree:
            return self._lookaround_by_tree[id(tree)]
        goal = Goal(is_behind=tree.is_behind)
        built = (yield self._build(tree.body, goal, goal)), goal
        if tree.is_behind:
            built = self._lookaround_by_tree[id(tree)] = self.lookbehinds.setdefault(
                syntax_tree.hashable_key(tree.body), built
            )
        elif self._tails is not None:
            self._lookaround_by_tree[id(tree)] = built
        return built

    def _build_repeat(self, tree: syntax_tree.Repeat, following: Node, goal: Goal) -> Call[Node]:
        def ordered(more: Node) -> list[Node]:
            return [following, more] if tree.is_lazy else [more, following]

        start = following
        if tree.max_count is None:
            start = loop = Split([], goal)
            self._loops.append(loop)
            loop.branches = ordered(
                LoopEntry(loop, (yield self._build(tree.body, LoopBack(loop, following), goal)))
            )
        else:
            for _ in range(tree.max_count - tree.min_count):
                start = Split(ordered((yield self._build(tree.body, start, goal))), goal)
        for _ in range(tree.min_count):
            start = yield self._build(tree.body, start, goal)
        return start


def _is_worth_sharing(tree: Tree) -> bool:
    """The others are shared by their parts. To compare each of many stacked quantifiers would take quadratic time."""
    if isinstance(tree, syntax_tree.Repeat):
        return not isinstance(tree.body, syntax_tree.Repeat | syntax_tree.Atomic)
    return isinstance(tree, syntax_tree.Character | syntax_tree.Lookaround)
