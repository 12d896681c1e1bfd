"""The rows of a run in memory, and their conversion to NumPy, pandas and xarray. Each library is
imported when it is first needed.
"""

from __future__ import annotations

import importlib
import struct
import warnings
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any

from .._plans._arrays import DTYPES
from .._rpc._wire import Message
from ._row_marks import AXIS_SUFFIX, IMAGINARY_SUFFIX, REAL_SUFFIX, RowCounts, is_mark
from ._run_axes import Axis, axis_of

if TYPE_CHECKING:
    from ._runs import RunRecord

_DTYPES = DTYPES | {"bool": "bool", "time": "datetime64[ns]"}
_FORMATS = dict(zip(_DTYPES, "BbHhIiQqfd?q", strict=True))


def _import(module: str) -> Any:
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(
            f"this call needs {module}: pip install 'labkeeper[{module}]'", name=error.name
        ) from None


class RunData:
    """Consecutive rows of a run. `data["voltage"]` is a column as a NumPy array, and `len(data)` is
    the number of rows.

    A missing number is NaN, and a missing text or boolean is `None`. A column of equal arrays is
    one array whose first index is the row. Arrays of different lengths are the items of an array of
    objects. So are integers beside a missing number, if a float would round one of them.
    """

    def __init__(
        self,
        pages: Iterable[tuple[int, Sequence[Message]]],
        first_row: int = 0,
        run: RunRecord | None = None,
    ) -> None:
        """Each page has its number of rows, and its `RunColumn` messages."""
        self._pages = [
            (rows, {column.name: column for column in columns}) for rows, columns in pages
        ]
        # A later page has the columns of the earlier ones, possibly with a wider type.
        self._columns = {
            name: column for _, columns in self._pages for name, column in columns.items()
        }
        self.first_row = first_row
        """The number of the first of these rows in their run."""
        self.run = run
        """The run's record, for the result of `Lab.load_run`."""

    @cached_property
    def _shown(self) -> dict[str, Message]:
        """The columns for users. The two parts of complex numbers are one of them."""
        shown = {}
        for name, column in self._columns.items():
            if self._is_complex(whole := name.removesuffix(REAL_SUFFIX)):
                shown[whole] = column
            elif not self._is_complex(name.removesuffix(IMAGINARY_SUFFIX)):
                shown[name] = column
        return shown

    def _is_complex(self, name: str) -> bool:
        parts = {name + REAL_SUFFIX, name + IMAGINARY_SUFFIX}
        return name not in self._columns and parts <= self._columns.keys()

    @property
    def columns(self) -> list[str]:
        """The names of the columns, in the order of their first use."""
        return list(self._shown)

    @property
    def units(self) -> dict[str, str]:
        """The unit of each column that has one."""
        return {name: column.unit for name, column in self._shown.items() if column.unit}

    @property
    def empty_cells(self) -> int:
        """The number of cells that are empty because of a bad reading."""
        return self._counts().empty_cells

    @property
    def unsettled_rows(self) -> int:
        """The number of rows that were measured while a setpoint was moving or had failed."""
        return self._counts().unsettled_rows

    def __len__(self) -> int:
        return sum(rows for rows, _ in self._pages)

    def __contains__(self, name: object) -> bool:
        return name in self._shown

    def __getitem__(self, name: str) -> Any:
        if self._is_complex(name):
            return _to_complex(self[name + REAL_SUFFIX], self[name + IMAGINARY_SUFFIX])
        if name not in self._columns:
            raise KeyError(
                f"the run has no column {name!r}; its columns are {', '.join(self._shown)}"
            )

        numpy = _import("numpy")
        column = self._columns[name]
        if not column.array and column.element != "text" and self._is_full(name):
            return self._elements(name)

        lengths = self._lengths(name)
        if column.element == "text":
            return _split(b"".join(part.data for part in self._parts(name)), lengths, bytes.decode)

        elements = self._elements(name)
        is_present = lengths >= 0
        if column.array:
            if len(lengths) and lengths.min() == lengths.max() > 0:
                return elements.reshape(len(lengths), -1, *column.inner_shape)
            return _split(elements, lengths, lambda flat: flat.reshape(-1, *column.inner_shape))

        missing = {"bool": None, "time": numpy.datetime64("NaT", "ns")}.get(
            column.element, numpy.nan
        )
        values = numpy.full(len(lengths), missing, object if _would_round(elements) else None)
        values[is_present] = elements
        return values

    def __repr__(self) -> str:
        names = (
            f"{name} [{column.unit}]" if column.unit else name
            for name, column in self._shown.items()
        )
        return (
            f"<RunData{f' of run {self.run.id}' if self.run else ''}: {len(self)} rows of "
            f"{', '.join(names) or 'no columns'}>"
        )

    def to_pandas(self) -> Any:
        """Returns a `DataFrame` whose index is the row's number. Each cell of an array column holds
        a NumPy array.

        `attrs` has the `units`, and the run's `id`, `label` and `parameters`.

        Examples:
            >>> with lab.record_run("sample A7") as run:
            ...     run.record(bias=(0.5, "V"))
            >>> frame = lab.load_run(run.id).to_pandas()
            >>> frame.bias.tolist(), frame.attrs["units"]
            ([0.5], {'bias': 'V'})
        """
        pandas = _import("pandas")
        columns = {}
        for name, column in self._shown.items():
            values = self[name]
            if column.element == "time":
                values = pandas.DatetimeIndex(values).tz_localize("UTC")
            columns[name] = _objects(values) if values.ndim > 1 else values

        frame = pandas.DataFrame(
            columns,
            pandas.RangeIndex(self.first_row, self.first_row + len(self), name="row"),
            copy=False,
        )
        frame.attrs["units"] = self.units
        if self.run:
            frame.attrs.update(
                id=self.run.id, label=self.run.label, parameters=dict(self.run.parameters)
            )
        return frame

    def to_xarray(self, index: str | Sequence[str] = ()) -> Any:
        """Returns a `Dataset` with the dimension `row`. An array column `NAME` adds the dimensions
        `NAME_0`, `NAME_1` and so on. The axis that a waveform's tag declares is the coordinate of
        its dimension, which all columns with that axis share.

        Shorter arrays are padded with NaN. Each variable has its `units`, and `attrs` has the run's
        `id`, `label` and parameters. A parameter named `id` or `label` gets a trailing "_". netCDF
        allows no "/" in a name, so the dataset's `to_netcdf` writes "." in its place.

        Args:
            index: The swept columns, which replace `row` as the dimensions. A point of their grid
                that has no row is NaN. With several columns, a row that has an empty cell in one of
                them is left out, with a warning.

        Examples:
            >>> with lab.record_run("map") as run:
            ...     for x in (0, 1):
            ...         for y in (0, 1, 2):
            ...             run.record(x=x, y=y, trace=[x, y, 0, 0])
            >>> lab.load_run(run.id).to_xarray(index=["x", "y"]).trace.shape
            (2, 3, 4)
        """
        xarray = _import("xarray")
        index = [index] if isinstance(index, str) else list(index)
        if invalid := [
            name for name in index if name not in self._shown or self._shown[name].array
        ]:
            raise ValueError(
                f"the index {invalid[0]!r} is not a scalar column; the columns are "
                f"{', '.join(self._shown)}"
            )

        row = "row"
        while row in self._shown:
            row += "_"
        variables, coordinates = self._to_variables(row)
        attributes = _attributes(self.run) if self.run else {}
        kind = xarray.Dataset
        if any("/" in name for name in (*variables, *attributes)):
            from ._run_dataset import RunDataset

            kind = RunDataset
        dataset = kind(variables, coordinates, attrs=attributes)
        if not index:
            return dataset.assign_coords({row: range(self.first_row, self.first_row + len(self))})
        if len(index) == 1:
            return dataset.swap_dims({row: index[0]})

        # `unstack` would put a row without an index value at the last point of that axis.
        is_off_grid = dataset[index].isnull().to_array().values.any(axis=0)
        if is_off_grid.any():
            warnings.warn(
                f"the grid leaves out {is_off_grid.sum()} of {len(self)} rows, which have no "
                f"{' or no '.join(index)}; the first is row "
                f"{self.first_row + is_off_grid.argmax()}. Omit the index to get all rows",
                stacklevel=2,
            )
            dataset = dataset.isel({row: ~is_off_grid})

        dataset = dataset.set_index({row: index})
        if not dataset.indexes[row].is_unique:
            raise ValueError(
                f"several rows have the same {' and '.join(index)}; add a column that tells them "
                "apart to the index"
            )
        return dataset.unstack(row).transpose(*index, ...)

    def _padded(self, name: str) -> Any:
        values = self[name]
        column = self._shown[name]
        is_ragged = column.array and values.dtype == object
        return _padded(values, column.inner_shape) if is_ragged else values

    def _to_variables(self, row: str) -> tuple[dict[str, Any], dict[str, Any]]:
        """Returns the variables and the coordinates of a dataset with the dimension `row`."""
        xarray = _import("xarray")

        def variable(dimensions: list[str], values: Any, unit: str) -> Any:
            return xarray.Variable(dimensions, values, {"units": unit} if unit else {})

        stored_axes = {name + AXIS_SUFFIX for name in self._shown} & self._shown.keys()
        arrays = {name: self._padded(name) for name in self._shown if name not in stored_axes}
        axes: list[Axis] = []
        dimensions = {}
        coordinates = {}

        for name in [name for name in arrays if name + AXIS_SUFFIX in stored_axes]:
            stored = name + AXIS_SUFFIX
            axis = axis_of(self[stored], arrays[name], self._shown[stored].unit)
            if axis is None:
                arrays[stored] = self._padded(stored)
            elif same := next((each for each in axes if each.equals(axis.values, axis.unit)), None):
                dimensions[name] = same.dimension
            else:
                axis.dimension = dimensions[name] = f"{name}_0"
                axes.append(axis)
                if axis.values.ndim == 1:
                    coordinates[axis.dimension] = variable([axis.dimension], axis.values, axis.unit)
                else:
                    coordinates[stored] = variable([row, axis.dimension], axis.values, axis.unit)

        variables = {}
        for name, values in arrays.items():
            unit = self._shown[name].unit
            inner = [f"{name}_{number}" for number in range(values.ndim - 1)]
            if name in dimensions:
                inner = [dimensions[name]]
            elif values.ndim == 2:
                # The run may have recorded an axis as a column of its own, too.
                inner = [axis.dimension for axis in axes if axis.equals(values, unit)][:1] or inner
            variables[name] = variable([row, *inner], values, unit)
        return variables, coordinates

    def _counts(self) -> RowCounts:
        counts = RowCounts()
        for name, column in self._columns.items():
            if is_mark(name, column.element):
                for part in self._parts(name):
                    counts = counts.plus(name, to_plain_values(part))
        return counts

    def _parts(self, name: str) -> list[Message]:
        return [columns[name] for _, columns in self._pages if name in columns]

    def _is_full(self, name: str) -> bool:
        """Whether a scalar column has a value in every row."""
        size = _import("numpy").dtype(_DTYPES[self._columns[name].element]).itemsize
        return bool(sum(len(part.data) for part in self._parts(name)) == size * len(self))

    def _lengths(self, name: str) -> Any:
        numpy = _import("numpy")
        pages = [
            numpy.array(columns[name].lengths[:], "int64")
            if name in columns
            else numpy.full(rows, -1)
            for rows, columns in self._pages
        ]
        return numpy.concatenate(pages)

    def _elements(self, name: str) -> Any:
        numpy = _import("numpy")
        parts = [
            numpy.frombuffer(part.data, numpy.dtype(_DTYPES[part.element]).newbyteorder("<"))
            for part in self._parts(name)
        ]
        return numpy.concatenate(parts, dtype=_DTYPES[self._columns[name].element])


def to_plain_values(column: Message) -> list[Any]:
    """Returns the values of a `RunColumn` without NumPy. An array is a flat list, and a missing
    value is `None`.
    """
    format = _FORMATS.get(column.element, "s")
    data = column.data
    offset = 0
    values: list[Any] = []
    for length in column.lengths:
        layout = struct.Struct(f"<{max(length, 0)}{format}")
        items = layout.unpack_from(data, offset)
        offset += layout.size
        values.append(
            None
            if length < 0
            else items[0].decode()
            if format == "s"
            else list(items)
            if column.array
            else items[0]
        )
    return values


def _attributes(run: RunRecord) -> dict[str, Any]:
    own = {"id": run.id, "label": run.label}
    attributes: dict[str, Any] = {}
    for name, value in run.parameters.items():
        key = name
        while key in own or (key != name and key in run.parameters):
            key += "_"
        # netCDF has no booleans.
        attributes[key] = int(value) if isinstance(value, bool) else value
    return attributes | own


def _would_round(elements: Any) -> bool:
    """Whether an array has an integer that no float equals."""
    if elements.dtype.kind not in "iu" or elements.dtype.itemsize < 8:
        return False

    large = elements[abs(elements.astype("float64")) >= 2.0**53]
    return any(float(value) != value for value in large.tolist())


def _to_complex(real: Any, imaginary: Any) -> Any:
    if real is None:
        return None
    if real.dtype == object:
        return _objects(list(map(_to_complex, real, imaginary)))

    # Arithmetic would turn an infinite part into NaN.
    values = real.astype(_import("numpy").result_type(real, 1j))
    values.imag = imaginary
    return values


def _objects(items: Sequence[Any]) -> Any:
    return _import("numpy").fromiter(items, object, len(items))


def _split(elements: Any, lengths: Any, convert: Any) -> Any:
    ends = lengths.clip(min=0).cumsum().tolist()
    return _objects(
        [
            None if count < 0 else convert(elements[end - count : end])
            for count, end in zip(lengths.tolist(), ends, strict=True)
        ]
    )


def _padded(arrays: Any, inner_shape: Sequence[int]) -> Any:
    numpy = _import("numpy")
    present = [array for array in arrays if array is not None]
    is_complex = any(array.dtype.kind == "c" for array in present)
    padded = numpy.full(
        (
            len(arrays),
            max(map(len, present), default=0),
            *inner_shape,
        ),
        numpy.nan,
        object if any(map(_would_round, present)) else complex if is_complex else None,
    )
    for row, array in enumerate(arrays):
        if array is not None:
            padded[row, : len(array)] = array
    return padded
