"""The definition of a topic match, against which the fast matchers are tested."""


def naive_match(pattern: list[str], words: list[str]) -> bool:
    """The definition, by backtracking."""
    if not pattern:
        return not words
    if pattern[0] == "#":
        return any(naive_match(pattern[1:], words[skip:]) for skip in range(len(words) + 1))
    return bool(words) and pattern[0] in ("*", words[0]) and naive_match(pattern[1:], words[1:])
