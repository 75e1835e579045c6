"""The types of exchanges, one in each file. To add a type, add a file here: the import of this package registers it."""

from importlib import import_module
from pkgutil import iter_modules

for _module in iter_modules(__path__):
    import_module(f"{__name__}.{_module.name}")
