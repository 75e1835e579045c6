"""`python -m node.cli.precompile` fills the cache of generated code, for nodes that may not write to their package."""

import sys
from importlib import import_module

from node.system.generated_code import cached_code

MODULES = ("node.cli.main", "node.cli.serve", "node.app")
"""What `warren serve` imports with that cache."""


def main() -> None:
    sys.dont_write_bytecode = False
    with cached_code():
        for name in MODULES:
            import_module(name)


if __name__ == "__main__":
    main()
