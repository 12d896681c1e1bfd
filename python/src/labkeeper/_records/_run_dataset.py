"""A dataset whose names are tags. Only this module imports xarray at its start."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Any

import xarray


class RunDataset(xarray.Dataset):  # type: ignore[no-untyped-call]
    """Keeps the names of a run's columns in memory, and replaces their "/" in a netCDF file."""

    __slots__ = ()

    def to_netcdf(self, *arguments: Any, **keywords: Any) -> Any:
        names = _netcdf_names([*self.variables, *self.dims])
        dataset = self.copy()
        for name in names.keys() & dataset.variables.keys():
            dataset.variables[name].attrs.setdefault("long_name", name)
        dataset = dataset.rename(names)

        attribute_names = _netcdf_names(self.attrs)
        dataset.attrs = {
            attribute_names.get(name, name): value for name, value in self.attrs.items()
        }

        if encoding := keywords.get("encoding"):
            keywords["encoding"] = {names.get(name, name): each for name, each in encoding.items()}
        return xarray.Dataset.to_netcdf(dataset, *arguments, **keywords)


def _netcdf_names(names: Iterable[Hashable]) -> dict[Hashable, str]:
    """Returns a new, unused name for each one with a slash."""
    taken = dict.fromkeys(names)
    replacements: dict[Hashable, str] = {}
    for name in list(taken):
        if isinstance(name, str) and "/" in name:
            replacement = name.replace("/", ".")
            while replacement in taken:
                replacement += "_"
            replacements[name] = replacement
            taken[replacement] = None
    return replacements
