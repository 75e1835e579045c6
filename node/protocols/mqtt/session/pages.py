"""Cuts what clients have sent into pages. A count alone bounds nothing where one item may have 64 KiB."""

from collections.abc import Callable, Iterable, Iterator


def pages[Item](
    items: Iterable[Item], size_of: Callable[[Item], int], count_max: int, size_max: int
) -> Iterator[list[Item]]:
    """Each page but the last has `count_max` items, or its last item reaches `size_max`. None is empty."""
    page: list[Item] = []
    size = 0
    for item in items:
        page.append(item)
        size += size_of(item)
        if len(page) >= count_max or size >= size_max:
            yield page
            page, size = [], 0
    if page:
        yield page
