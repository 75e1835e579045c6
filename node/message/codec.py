"""Records, content headers and field tables: the compiled codec if it was built, else `reference.py`."""

try:
    from node.message._codec import (
        are_records,
        body_bytes,
        body_sizes,
        check_header,
        has_header,
        header_values,
        is_special,
        match_header,
        option_columns,
        read_table,
        skip,
        split,
        totals,
        with_header,
        write_table,
    )

    COMPILED = True
except ImportError:  # installed without a compiler
    from node.message.reference import (
        are_records,
        body_bytes,
        body_sizes,
        check_header,
        has_header,
        header_values,
        is_special,
        match_header,
        option_columns,
        read_table,
        skip,
        split,
        totals,
        with_header,
        write_table,
    )

    COMPILED = False

__all__ = [
    "COMPILED",
    "are_records",
    "body_bytes",
    "body_sizes",
    "check_header",
    "has_header",
    "header_values",
    "is_special",
    "match_header",
    "option_columns",
    "read_table",
    "skip",
    "split",
    "totals",
    "with_header",
    "write_table",
]
