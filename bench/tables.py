"""Figures as text, and tables for the terminal and for Markdown."""

from bench.comparison import Series

Table = list[list[str]]


def number(value: float | None) -> str:
    """Three significant digits, or all digits before the point."""
    if value is None:
        return "-"
    if abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}" if abs(value) >= 10 else f"{value:.2f}"


def with_spread(series: Series, figure: str) -> str:
    """The median, and the spread if there are several rounds."""
    spread = series.spread(figure) if len(series.values(figure)) > 1 else None
    return number(series.median(figure)) + ("" if spread is None else f" ({100 * abs(spread):.0f} %)")


def plain(table: Table) -> str:
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in table)


def markdown(table: Table) -> str:
    header, *rows = [f"| {' | '.join(row)} |" for row in table]
    return "\n".join([header, "|" + "---|" * len(table[0]), *rows])
