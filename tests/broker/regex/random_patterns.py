"""Random patterns, in the part of PCRE that Python's `re` reads in the same way."""

from random import Random

LETTERS = "abB. \n"
CHARACTERS = ("a", "b", "a", "b", "B", ".", r"\.", "[ab]", "[^a]", r"\w", r"\W", r"\s", r"\n", r"\x61")
ANCHORS = ("^", "$", r"\A", r"\b")
GROUPS = ("(?:", "(?:", "(?:", "(?=", "(?!", "(?>", "(?i:", "(?s:")
QUANTIFIERS = ("*", "+", "?", "{2}", "{1,2}", "{0,2}", "{2,}")


def random_pattern(random: Random, depth: int = 3) -> str:
    """Alternatives of a few items each."""
    return "|".join(
        "".join(_item(random, depth) for _ in range(random.randint(0 if depth < 3 else 1, 3)))
        for _ in range(random.choice((1, 1, 1, 2)))
    )


def random_name(random: Random) -> str:
    """A short name, of the characters that the patterns know."""
    return "".join(random.choices(LETTERS, (5, 5, 1, 1, 1, 1), k=random.randint(0, 7)))


def _item(random: Random, depth: int) -> str:
    kind = random.random()
    if kind < 0.15:
        return random.choice(ANCHORS)
    if kind < 0.25 and depth:
        # Python wants a lookbehind of one length. It may hold other lookarounds.
        parts = [random.choice((*CHARACTERS, *ANCHORS)) for _ in range(random.randint(1, 2))]
        if random.random() < 0.3:
            parts.insert(random.randint(0, 2), f"(?={random_pattern(random, depth - 1)})")
        return f"(?<{random.choice('=!')}{''.join(parts)})"
    is_group = kind < 0.55 and depth
    item = (
        f"{random.choice(GROUPS)}{random_pattern(random, depth - 1)})"
        if is_group
        else random.choice(CHARACTERS)
    )
    if random.random() < 0.6:
        return item
    return item + random.choice(QUANTIFIERS) + random.choice(("", "", "?", "+"))
