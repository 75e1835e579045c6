"""One file for each kind of thing that the API knows. All of them are imported here, so that they register."""

from importlib import import_module
from pkgutil import iter_modules

for _module in iter_modules(__path__):
    import_module(f"{__name__}.{_module.name}")
