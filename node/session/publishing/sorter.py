"""Sorts a burst into bundles by cached plans: the compiled loop if it was built, else `sorter_reference.py`."""

try:
    from node.session.publishing._sorter import key_class, sort_runs

    COMPILED = True
except ImportError:  # installed without a compiler
    from node.session.publishing.sorter_reference import key_class, sort_runs

    COMPILED = False

__all__ = ["COMPILED", "key_class", "sort_runs"]
