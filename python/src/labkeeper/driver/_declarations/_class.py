"""The API for driver authors: the base class, tags, actions and the twin."""

from __future__ import annotations

import contextlib
import inspect
import reprlib
import typing
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum, IntEnum
from functools import partial, wraps
from typing import (
    TYPE_CHECKING,
    Any,
    ClassVar,
    Concatenate,
    Generic,
    ParamSpec,
    TypeVar,
    Unpack,
    overload,
)

from ..._formats._scalars import has_masked, reject_times
from ..._formats._text_values import EnumFormat, ListFormat
from ..._formats._time import is_duration, seconds
from .._execution._block_times import to_monotonic
from .._links._link import DeviceError, Link
from ._arguments import Parameters
from ._array import element_of
from ._docstring import paragraphs, shortened
from ._keys import ActionKeys, TagKeys, check_keys
from ._loop_variables import Definition, find_shared_variable
from ._signature import signature

Value = bool | int | float | str
P = ParamSpec("P")
T = TypeVar("T")
Method = TypeVar("Method", bound=Callable[..., object])

# The longest timeout that site.toml accepts for a verification and for `open`.
TIMEOUT_S_MAX = 3600
TYPES: dict[type, str] = {bool: "bool", int: "i64", float: "f64", str: "string(250)"}
# The integers that a message can hold. The node checks the narrower range of the tag.
_INTEGERS = range(-(2**63), 2**64)


class Twin:
    """Simulates an instrument by responding to the messages that the driver sends over its link."""

    ends: ClassVar[bytes] = b"\n"
    """The message terminator. If it is empty, each message is passed on as it arrives."""

    def answer(self, sent: bytes) -> bytes:
        r"""Returns the response to one message, or empty bytes for no response. Both include their
        terminators.

        Args:
            sent: One message of the driver.

        Examples:
            >>> class GaugeTwin(Twin):
            ...     def answer(self, sent: bytes) -> bytes:
            ...         return b"1.2E-6\n" if sent == b"PR1?\n" else b""
            >>> GaugeTwin().answer(b"PR1?\n")
            b'1.2E-6\n'
        """
        raise NotImplementedError


class Member:
    """A class member that becomes a tag of the device. `keys` are the tag's keys in site.toml."""

    element: str | None = None
    """The element type of an array tag, or "" if it may vary. None for other tags."""

    def __init__(self, kind: type, keys: dict[str, Any], doc: str | None = None) -> None:
        self._enum = kind if _is_enum(kind) else None
        if self._enum:
            kind = int
            keys = {"labels": {int(code): code.name for code in self._enum}, **keys}
        if kind not in TYPES:
            raise TypeError(f"a tag is a bool, an int, a float, a str or an IntEnum, not {kind!r}")

        self.name = ""
        self.kind = kind
        self._definitions: list[Definition] = []
        self.keys = (
            {"description": doc.strip().splitlines()[0], **keys} if doc and doc.strip() else keys
        )

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    def plain(self, value: Any) -> Value | None:
        """Converts a value, such as a NumPy scalar, to the tag's type. Raises `TypeError` if that
        would change its meaning.

        Args:
            value: The value to convert. None stays None.

        Examples:
            >>> Pushed(int).plain(3.0)
            3
        """
        if type(value) is float and self.kind is float:
            return value
        if value is None or has_masked(value):
            return None

        try:
            return _convert(value, self.kind)
        except (TypeError, ValueError, OverflowError) as error:
            detail = f" ({error})" if str(error) else ""
            raise TypeError(
                f"{self.name} is declared as {self.kind.__name__}, but its value is "
                f"{reprlib.repr(value)}{detail}"
            ) from None

    def _typed(self, value: Any) -> Any:
        """Converts a plain value to the annotated type. Only an `IntEnum` needs a conversion."""
        try:
            return self._enum(value) if self._enum else value
        except ValueError as error:
            raise DeviceError(str(error)) from None


def _convert(value: Any, kind: type) -> Value:
    """Raises `TypeError` if the type cannot hold the value. A float is the nearest one."""
    if isinstance(value, bytes) or isinstance(value, str) != (kind is str):
        raise TypeError
    if kind is str:
        # `str` would return the name of an enum's member instead of its text.
        return str.__str__(value)

    reject_times(value)
    if getattr(value, "imag", 0) != 0:
        raise TypeError("use two tags for the real and the imaginary part")

    converted: Value = kind(value)
    if kind is not float and converted != value:
        raise TypeError
    if isinstance(converted, int) and converted not in _INTEGERS:
        raise TypeError("it needs more than 64 bits")
    return converted


def _is_enum(kind: object) -> typing.TypeGuard[type[IntEnum]]:
    return isinstance(kind, type) and issubclass(kind, IntEnum)


def _annotated_type(method: Callable[..., object], name: str) -> type:
    hint = typing.get_type_hints(method).get(name)
    kinds = (
        [kind for kind in typing.get_args(hint) if kind is not type(None)]
        if type(None) in typing.get_args(hint)
        else [hint]
    )
    if len(kinds) != 1 or not (kinds[0] in TYPES or _is_enum(kinds[0])):
        subject = "the return type" if name == "return" else name
        arrays = (
            ", or as an array such as NDArray[np.uint16] or list[float]" if name == "return" else ""
        )
        raise TypeError(
            f"{method.__qualname__}: annotate {subject} as bool, int, float, str or an "
            f"IntEnum{arrays}"
        )
    return typing.cast(type, kinds[0])


def _without_none(hint: object) -> object:
    """Returns `X` for `X | None`, and any other annotation unchanged."""
    others = [kind for kind in typing.get_args(hint) if kind is not type(None)]
    return others[0] if len(others) == 1 and type(None) in typing.get_args(hint) else hint


def _reject_async(method: Method) -> Method:
    if inspect.iscoroutinefunction(method):
        raise TypeError(f"{method.__qualname__}: methods run one at a time; remove async")
    return method


class Tag(Member, Generic[T]):
    """A getter, created by `tag`. The driver's other methods can call it like any method."""

    def __init__(self, getter: Callable[[Any], T], keys: dict[str, Any]) -> None:
        hint = _without_none(typing.get_type_hints(getter).get("return"))
        self.element = element_of(hint)
        self.is_list = typing.get_origin(hint) in (list, Sequence)
        super().__init__(
            _annotated_type(getter, "return") if self.element is None else str, keys, getter.__doc__
        )
        self._getter = _reject_async(getter)
        self._definitions.append(Definition(getter))
        # A function that creates a channel need not return the setter too.
        self._setter: Callable[..., object] | None = None

    def __get__(self, driver: object, owner: type) -> Callable[[], T]:
        return partial(self._getter, driver)

    def _wrap(self, wrapper: Callable[[Any], Callable[[Any], T]]) -> None:
        """Replaces the getter with the result of a decorator."""
        self._getter = wrapper(self._getter)

    @overload
    def write(self, setter: Method) -> Method: ...
    @overload
    def write(
        self, *, timeout: str, repeatable: bool = False, cleanup: str | None = None
    ) -> Callable[[Callable[[Any, Any], object]], Callable[[Any, Any], None]]: ...
    def write(
        self,
        setter: Any = None,
        *,
        timeout: str | None = None,
        repeatable: bool = False,
        cleanup: str | None = None,
    ) -> Any:
        """Decorates a method as this tag's setter.

        Args:
            setter: A method that takes the new value. Its name must differ from the getter's.
            timeout: Makes it a long setter with this time limit, such as "30min". Other methods run
                whenever it yields its progress, or waits with `time.sleep`. The tag needs a `stop`
                action.
            repeatable: Declares that this long setter can safely start again, wherever it was
                interrupted. The node then calls it again after a takeover or a restart.
            cleanup: Names a method that makes the instrument safe. It is called once if this long
                setter is stopped, replaced or refused, or fails, and not if the setter returns. An
                interlock does not block its sends. After an error of the link, it is called on the
                new connection.

        Examples:
            >>> class Oven(Driver):
            ...     @tag(unit="degC", limits=(0, 300), tolerance=0.1)
            ...     def target(self) -> float:
            ...         return float(self.link.ask("SL?"))
            ...
            ...     @target.write
            ...     def write_target(self, value: float) -> None:
            ...         self.link.tell(f"SL {value:.1f}")

            >>> class Magnet(Driver):
            ...     @tag(unit="T", limits=(-9, 9), tolerance=0.001, stop="pause")
            ...     def field(self) -> float:
            ...         return float(self.link.ask("FIELD?"))
            ...
            ...     @field.write(timeout="45min", cleanup="hold_field")
            ...     def write_field(self, value: float):
            ...         self.link.tell(f"RAMP {value}")
            ...         while self.link.ask("STATE?") != "HOLDING":
            ...             yield
            ...
            ...     def hold_field(self) -> None:
            ...         self.link.tell("PAUSE")
            ...
            ...     @action
            ...     def pause(self) -> None:
            ...         self.hold_field()
        """
        if setter is None:
            return partial(self.write, timeout=timeout, repeatable=repeatable, cleanup=cleanup)
        if self.element is not None:
            raise TypeError(f"{setter.__qualname__}: an array tag is read-only")
        if setter.__name__ == self._getter.__name__:
            raise TypeError(
                f"{setter.__qualname__} would hide its getter; name it write_{setter.__name__}"
            )

        self._definitions.append(Definition(setter))
        if timeout is not None:
            setter = _long_setter(self, _reject_async(setter), timeout)
            vars(setter)["repeatable"] = repeatable
            vars(setter)["cleanup"] = cleanup
        elif repeatable or cleanup is not None:
            keyword = "repeatable" if repeatable else "cleanup"
            raise TypeError(
                f"{setter.__qualname__}: {keyword} is for a long setter, so add a time limit, "
                'such as timeout="10min"'
            )
        elif inspect.isgeneratorfunction(setter):
            raise TypeError(
                f"{setter.__qualname__} has steps, so it needs a time limit, such as "
                '.write(timeout="10min")'
            )

        vars(_reject_async(setter))["writes"] = self
        # A tag with a name is already in a class, and this setter belongs to a subclass.
        if not self.name:
            self._setter = setter
        return setter


def _long_setter(
    member: Member, setter: Callable[[Any, Any], object], timeout: str
) -> Callable[[Any, Any], Any]:
    """Returns a method that starts the setter, and returns after its first step."""
    if not 0 < seconds(timeout) <= TIMEOUT_S_MAX:
        raise TypeError(
            f"{setter.__qualname__}: the timeout of a setter is at most 1h; write an action for "
            "longer work"
        )

    @wraps(setter)
    def start(driver: Any, value: Any) -> Any:
        return driver._long_setters.start(driver, member.name, setter, value)

    vars(start)["timeout"] = timeout
    return start


def _add_setter_tags(cls: type[Driver], name: str) -> None:
    def done(driver: Any) -> bool:
        return bool(driver._long_setters.is_done(name))

    def progress(driver: Any) -> str:
        return str(driver._long_setters.progress(name))

    keys = members(cls)[name].keys
    if (
        not isinstance(stop := members(cls).get(keys.get("stop", "")), Action)
        or "timeout" in stop.keys
    ):
        raise TypeError(
            f'{cls.__name__}.{name} has a long setter; add stop="ACTION" to its tag, with a short '
            "action that halts the move"
        )

    if "done" in keys:
        raise TypeError(
            f"{cls.__name__}.{name} has a long setter, which is done when it returns; remove done "
            "from its tag"
        )

    for getter, description in (
        (done, f"Whether no setter of {name} is running"),
        (progress, f"The progress of the setter of {name}"),
    ):
        member = Tag[Any](getter, {"description": description})
        added = f"{name}_{getter.__name__}"
        if not hasattr(cls, added):
            member.__set_name__(cls, added)
            setattr(cls, added, member)
        elif added not in members(cls) or members(cls)[added].keys != member.keys:
            raise TypeError(
                f"{cls.__name__}.{added} is needed for the long setter of {name}; give yours "
                "another name"
            )


def _check_cleanup(cls: type[Driver], tag: str, name: object) -> None:
    """An action or a setter would need the permission of the node, which a cleanup must not."""
    method = inspect.getattr_static(cls, name, None) if isinstance(name, str) else None
    if (
        not inspect.isfunction(method)
        or inspect.isgeneratorfunction(method)
        or len(inspect.signature(method).parameters) != 1
    ):
        raise TypeError(
            f"{cls.__name__}.{tag} has cleanup={name!r}; give the name of a plain method without "
            "parameters, which is not an action and does not yield"
        )
    _reject_async(method)


class Action(Member):
    """An operation that must not be repeated, created by `action`."""

    def __init__(self, method: Callable[..., object], keys: dict[str, Any]) -> None:
        self.parameters = Parameters(method)
        value_type = None
        if len(self.parameters.names) == 1:
            with contextlib.suppress(TypeError):
                value_type = _annotated_type(method, self.parameters.names[0])

        summary, *details = paragraphs(method.__doc__) or [""]
        super().__init__(value_type or bool, keys, summary)
        self.help = shortened("\n\n".join(details))
        """The docstring after its first paragraph, for the action's form."""
        self.signature = signature(method)
        """The type, unit, default and choices of each parameter, for the action's form."""
        self.takes_value = value_type is not None
        """Whether its only parameter is the value of its tag, to which the tag's limits and labels
        apply.
        """
        self.declares_result = method.__annotations__.get("return") not in (None, "None")
        if inspect.isgeneratorfunction(method) and "timeout" not in keys:
            raise TypeError(
                f"{method.__qualname__} has steps, so it needs a time limit, such as "
                '@action(timeout="2min")'
            )

        self._method = _reject_async(method)
        self._definitions.append(Definition(method))

    def __get__(self, driver: object, owner: type) -> Callable[..., Any]:
        return partial(self._method, driver)

    def _wrap(self, wrapper: Callable[[Any], Callable[..., object]]) -> None:
        """Replaces the method with the result of a decorator."""
        self._method = wrapper(self._method)


if TYPE_CHECKING:

    class _ActionOf(Action, Generic[P, T]):
        """An action as type checkers see it: with the parameters and the result of its method."""

        def __get__(self, driver: object, owner: type) -> Callable[P, T]: ...


class Pushed(Member):
    """A tag whose values the driver reports with `Driver.push`.

    Args:
        kind: `bool`, `int`, `float`, `str` or an `IntEnum`.
        **keys: The tag's keys in site.toml, as for `tag`.

    Examples:
        >>> class Counter(Driver):
        ...     rate = Pushed(float, unit="Hz")
    """

    def __init__(self, kind: type, **keys: Unpack[TagKeys]) -> None:
        super().__init__(kind, dict(keys))

    def _column(self, values: Any) -> list[Value | None]:
        reject_times(values)
        column = list(values.tolist() if hasattr(values, "tolist") else values)
        is_plain = set(map(type, column)) == {self.kind}
        if is_plain and self.kind is int:
            is_plain = min(column) in _INTEGERS and max(column) in _INTEGERS
        return column if is_plain else [self.plain(value) for value in column]


class Kept(Member, Generic[T]):
    """Persistent state of an actor or a program, stored as a setpoint. It is read and assigned like
    an attribute.

    Args:
        default: The value until the tag is first set. Its type is the tag's type. A text such as
            "8h" makes the tag a duration, unless the keyword `duration` is False. A list or a
            member of an `Enum` is stored as a text of up to 250 bytes.
        **keys: The tag's keys in site.toml, as for `tag`.

    Examples:
        >>> class Anneal(Procedure):
        ...     target = Kept(200.0, unit="degC", limits=(0, 1000))
        ...
        ...     def run(self):
        ...         self.set("furnace/furnace-1/zone1_setpoint", self.target)
        >>> run_program(Anneal, kept={"target": 450.0}).writes[0].value
        450.0
    """

    def __init__(self, default: T, **keys: Unpack[TagKeys]) -> None:
        declared: dict[str, Any] = dict(keys)
        self._format = _text_format(default, declared)
        super().__init__(str if self._format else type(default), declared)
        self.default: Any = self._format.to_text(default) if self._format else default

        is_text = isinstance(default, str) and not self._format
        if self.keys.pop("duration", is_text and is_duration(str(default))):
            self.keys["duration"] = True

    def plain(self, value: Any) -> Value | None:
        if self._format and value is not None:
            try:
                value = self._format.to_text(value)
            except TypeError as error:
                raise TypeError(f"{self.name} cannot be {reprlib.repr(value)}: {error}") from None
        return super().plain(value)

    def _to_stored(self, setpoint: Any) -> Value | None:
        """Checks a user's setpoint. Clients compare a member by its name, so it has no alias."""
        plain = self.plain(setpoint)
        if isinstance(self._format, EnumFormat) and (name := self._typed(plain).name) != plain:
            raise DeviceError(f"{self.name} cannot be {plain!r}: write it as {name}")
        return plain

    def _typed(self, value: Any) -> Any:
        if not self._format:
            return super()._typed(value)
        try:
            return self._format.from_text(value)
        except ValueError as error:
            raise DeviceError(f"{self.name} cannot be {reprlib.repr(value)}: {error}") from None

    def __get__(self, program: object, owner: type) -> T:
        if not program:
            return typing.cast(T, self._typed(self.default))
        value = vars(program).get(self.name, self.default)
        if on_read := getattr(program, "_on_kept_read", None):
            value = on_read(self.name, value)
        return typing.cast(T, self._typed(value))

    def __set__(self, program: Any, value: T) -> None:
        plain = self.plain(value)
        if self._format and plain is not None:
            self._typed(plain)
        program._store_kept(self.name, plain)


def _text_format(default: object, keys: dict[str, Any]) -> ListFormat | EnumFormat | None:
    """Returns how a kept tag's value becomes a text, if it must. Adapts the keys to that text."""
    text_format: ListFormat | EnumFormat
    if isinstance(default, list | tuple):
        limits = keys.pop("limits", None)
        pair = (limits["min"], limits["max"]) if isinstance(limits, Mapping) else limits
        text_format = ListFormat(default, pair)
    elif isinstance(default, Enum) and not isinstance(default, IntEnum):
        text_format = EnumFormat(type(default))
    else:
        return None

    if "safe" in keys:
        keys["safe"] = text_format.to_text(keys["safe"])
    description = keys.get("description", "").removesuffix(".")
    keys["description"] = ". ".join(filter(None, (description, text_format.hint)))
    return text_format


def may_be_hidden(method: Method) -> Method:
    """Marks a method that a base class has gained since its release. A user's class may already
    have a tag or an attribute of that name.
    """
    vars(method)["may_be_hidden"] = True
    return method


@overload
def tag(getter: Callable[[Any], T], /) -> Tag[T]: ...
@overload
def tag(**keys: Unpack[TagKeys]) -> Callable[[Callable[[Any], T]], Tag[T]]: ...
def tag(getter: Any = None, /, **keys: Any) -> Any:
    """Decorates a method as the getter of a tag. Its return annotation is the tag's type. It
    returns None while there is no value.

    A getter that returns `NDArray[...]`, `np.ndarray` or `list[float]` is an array tag.

    Args:
        getter: The method, if the decorator has no parentheses.
        **keys: The tag's keys in site.toml, such as `unit` and `poll`. `limits` and `valid` may be
            pairs. `tolerance` is the largest allowed difference between the readback and the
            setpoint. With `poll=None`, the tag is read only by `lab.measure`. For an array, `x`
            names the array tag with its x values.

    Examples:
        >>> class Oven(Driver):
        ...     @tag(unit="degC", poll="500ms")
        ...     def temperature(self) -> float:
        ...         return float(self.link.ask("PV?"))
    """
    return Tag(getter, keys) if getter else partial(Tag, keys=keys)


@overload
def action(method: Callable[Concatenate[Any, P], T], /) -> _ActionOf[P, T]: ...
@overload
def action(
    **keys: Unpack[ActionKeys],
) -> Callable[[Callable[Concatenate[Any, P], T]], _ActionOf[P, T]]: ...
def action(method: Any = None, /, **keys: Any) -> Any:
    """Decorates a method as an action, which is called at most once per command.

    The method may take named arguments and return a result, each up to 4,096 bytes as JSON. If the
    method is a generator, getters run at each `yield`, the yielded value is its progress, and a
    user can stop it there.

    Args:
        method: The method, if the decorator has no parentheses.
        **keys: The keys of `tag`, and three more. `timeout`, such as "2min", replaces the device's
            timeout for this method. `probe` names a tag that counts the executions. `within`, such
            as "5s", is the longest time until that tag shows an execution.

    Examples:
        >>> class Oven(Driver):
        ...     @action(timeout="1min")
        ...     def test_part(self, part: str) -> str:
        ...         return self.link.ask(f"TEST? {part}")
    """
    return Action(method, keys) if method else partial(Action, keys=keys)


def on(tag: str, *, uses_setters: bool = False) -> Callable[[Method], Method]:
    """Decorates a method that receives a `Reading` for each change of a tag.

    The method also receives the current reading when the process starts. It never runs at the same
    time as another method.

    An exception fails only that call, and raises the alarm of `subscription_failed`. In an actor,
    the method can assign to kept tags.

    While a tag of the device is forced or held, the method can reach the instrument only through
    getters, setters and actions. In a driver without a link, it is then not called.

    Args:
        tag: "SEGMENT/DEVICE/TAG", or a glob.
        uses_setters: Lifts both restrictions, and promises that only setters and actions change a
            forced or held tag.

    Examples:
        >>> class Display(Driver):
        ...     @on("cryo/chiller-1/outlet_temperature")
        ...     def show(self, reading: labkeeper.Reading) -> None:
        ...         self.link.tell(f"TEXT {reading:.1f}")
    """
    if not isinstance(tag, str) or (tag.count("/") != 2 and "**" not in tag):
        raise TypeError(
            f'@on needs the full path of a tag, like @on("cryo/stage/temperature"), not {tag!r}'
        )

    def subscribe(method: Method) -> Method:
        if (
            not inspect.isfunction(method)
            or inspect.isgeneratorfunction(method)
            or len(inspect.signature(method).parameters) != 2
        ):
            raise TypeError(f"@on({tag!r}) needs a plain method that takes one reading")
        vars(_reject_async(method)).setdefault("subscriptions", []).append(tag)
        vars(method)["uses_setters"] = uses_setters or vars(method).get("uses_setters", False)
        return method

    return subscribe


def _subscription_failed(driver: Any) -> bool:
    """Whether changes of tags do not reach the driver's @on methods"""
    return bool(driver._subscription_error())


def _subscription_error(driver: Any) -> str:
    """Why changes of tags do not reach the driver's @on methods"""
    return str(driver._subscription_error())


def _add_subscription_tags(cls: type) -> None:
    guidance = "Read the device's tag subscription_error."
    alarm = {
        "name": "failed",
        "type": "equals",
        "value": True,
        "priority": "high",
        "guidance": guidance,
    }
    for name, member in (
        ("subscription_failed", Tag(_subscription_failed, {"alarms": [alarm]})),
        ("subscription_error", Tag(_subscription_error, {})),
    ):
        if not hasattr(cls, name):
            member.__set_name__(cls, name)
            setattr(cls, name, member)


class Driver:
    """The base class of instrument drivers. Methods run one at a time, in one thread. The device's
    `settings` are passed to `__init__`.

    Any exception of a getter produces a bad sample, and that of an `@on` method fails only its
    call. In other methods, an exception that is not an `OSError`, a `DeviceError` or `expected`
    counts as a bug, and restarts the process.
    """

    link: Link = Link()
    """The connection to the instrument. It is provided if the device's `link` is an address.
    Otherwise `open` must set it.
    """
    twin: ClassVar[type[Twin] | None] = None
    """The simulator that replaces the instrument in tests and in a simulated site."""
    expected: ClassVar[tuple[type[Exception], ...]] = ()
    """Additional exception types, such as a library's, that are handled like `OSError`."""
    open_timeout: ClassVar[str | None] = None
    """How long `open` may take, such as "1min". The default is 10 s more than the device's
    timeout.
    """
    device_timeout: ClassVar[str | None] = None
    """How long a getter or an ordinary setter may take, such as "6s". The device gets at least this
    `timeout`.
    """
    _push: Callable[[str, Value | None], None]
    _push_timed_columns: Callable[[list[float], dict[str, list[Value | None]]], None]

    def open(self) -> None:
        r"""Prepares the instrument without changing its outputs. It is called at each takeover, and
        again after errors.

        Examples:
            >>> class Gauge(Driver):
            ...     def open(self) -> None:
            ...         self.link.send_end = "\r"
            ...         self.link.tell("ECHO OFF")
        """

    def close(self) -> None:
        """Releases the resources of `open` before that is called again, and at a planned stop. A
        crash or a lost lease skips it.

        Examples:
            >>> class Gauge(Driver):
            ...     def close(self) -> None:
            ...         self.link.tell("LOCAL")
            ...         super().close()
        """
        self.link.close()

    def push(self, name: str, value: Value | None) -> None:
        """Reports a value of a `Pushed` tag. It may be called from any thread once `open` has
        started, and never blocks.

        Args:
            name: The name of the tag in the class.
            value: The new value, or None if there is none.

        Examples:
            >>> class Counter(Driver):
            ...     rate = Pushed(float, unit="Hz")
            ...
            ...     def on_library_event(self, hertz: float) -> None:
            ...         self.push("rate", hertz)
        """
        value = _pushed_member(self, name).plain(value)
        self._push(name, value)

    def push_block(
        self, times: Iterable[float], values: Mapping[str, Iterable[Value | None]]
    ) -> None:
        """Like `push`, for samples that were taken earlier. Lists and NumPy arrays are accepted,
        and are copied.

        Args:
            times: Seconds as from `time.time()`, in order and at most a minute old.
            values: One value per time for each tag.

        Examples:
            >>> class Digitizer(Driver):
            ...     x = Pushed(float, unit="V")
            ...
            ...     def on_two_samples(self, now: float) -> None:
            ...         self.push_block([now - 0.001, now], {"x": [0.5, 0.7]})
        """
        seconds = to_monotonic(times)
        columns = {
            name: _pushed_member(self, name)._column(column) for name, column in values.items()
        }
        for name, column in columns.items():
            if len(column) != len(seconds):
                raise ValueError(
                    f"{name} has {len(column)} values for {len(seconds)} times; pass one value per "
                    "time"
                )

        if columns:
            self._push_timed_columns(seconds, columns)

    def __init_subclass__(cls) -> None:
        complete(cls)


def complete(cls: type[Driver]) -> None:
    """Checks a class, and adds its implied members. It is called again when the class is loaded,
    because `setattr` may have added members since its definition.
    """
    _name_members(cls)
    for name, member in members(cls).items():
        check_keys(f"{cls.__name__}.{name}", member.keys, is_action=isinstance(member, Action))

    for name, value in vars(cls).items():
        inherited = [vars(base)[name] for base in cls.__mro__[1:] if name in vars(base)]
        is_hiding = bool(inherited) and not (
            isinstance(inherited[0], Member) or hasattr(inherited[0], "may_be_hidden")
        )
        if isinstance(value, Member) and is_hiding:
            raise TypeError(
                f"{cls.__name__}.{name} would hide an inherited attribute; give the tag another "
                "name"
            )

    for name in ("open_timeout", "device_timeout"):
        timeout = getattr(cls, name)
        if not isinstance(timeout, str | None) or not 0 < seconds(timeout or 1) <= TIMEOUT_S_MAX:
            raise TypeError(
                f'{cls.__name__}.{name} is not a time of at most 1h; write it like "30s"'
            )
    _reject_loop_variables(cls)

    _add_missing_setters(cls)
    if handlers(cls):
        _add_subscription_tags(cls)
    for name in long_setters(cls):
        _add_setter_tags(cls, name)
    for name, cleanup in declared_cleanups(cls).items():
        _check_cleanup(cls, name, cleanup)


def _name_members(cls: type[Driver]) -> None:
    """Gives each member the name that it has in this class."""
    names_of: dict[Member, list[str]] = {}
    for name, member in members(cls).items():
        names_of.setdefault(member, []).append(name)

    for member, names in names_of.items():
        if not member.name:
            member.__set_name__(cls, names[-1])
        elif member.name not in names:
            member.name = names[-1]
        if len(names) == 1 or not isinstance(member, Tag) or member._setter is None:
            continue

        # A second name is a read-only alias. After a loop, it is unclear which name is meant.
        getter = member._definitions[0]
        is_channel = any(
            other is not member and other._definitions[0].code is getter.code
            for other in names_of
            if other._definitions
        )
        if is_channel or getter.function.__name__ not in names:
            raise TypeError(
                f"{cls.__name__}: {' and '.join(names)} are the same writable tag; remove one name "
                "with `del`, or create each channel in a function"
            )
        member.name = getter.function.__name__


def _reject_loop_variables(cls: type[Driver]) -> None:
    definitions = [each for member in members(cls).values() for each in member._definitions]
    if found := find_shared_variable(definitions):
        definition, variable = found
        raise TypeError(
            f"{cls.__name__}: every {definition.function.__name__} would use the last value of "
            f"the loop's variable {variable}; create each channel in a function that takes "
            f"{variable} as a parameter"
        )


def _add_missing_setters(cls: type[Driver]) -> None:
    """Adds the setter of each tag as `write_NAME`, unless the class has it under some name."""
    writable = setters(cls)
    for name, member in members(cls).items():
        if not isinstance(member, Tag) or member._setter is None or member.name in writable:
            continue
        if member.name != name:
            continue
        if hasattr(cls, f"write_{name}"):
            raise TypeError(
                f"{cls.__name__}.write_{name} hides the setter of {name}; give each setter its "
                f"own name, and put @{name}.write above any other decorator"
            )
        setattr(cls, f"write_{name}", member._setter)


def _pushed_member(driver: Driver, name: str) -> Pushed:
    member = getattr(type(driver), name, None)
    if not isinstance(member, Pushed):
        raise TypeError(f"{type(driver).__name__} has no {name} = Pushed(...)")
    return member


def _attributes(cls: type) -> list[tuple[str, object]]:
    return [item for base in reversed(cls.__mro__) for item in vars(base).items()]


def members(cls: type[Driver]) -> dict[str, Member]:
    """Returns the tags of a class and of its bases."""
    return {name: value for name, value in _attributes(cls) if isinstance(value, Member)}


def setters(cls: type[Driver]) -> dict[str, str]:
    """Returns the name of the setter for each writable tag. For a `Kept` tag, that is the tag's own
    name.
    """
    methods = {
        vars(value)["writes"].name: name
        for name, value in _attributes(cls)
        if inspect.isfunction(value) and "writes" in vars(value)
    }
    return methods | {
        name: name for name, member in members(cls).items() if isinstance(member, Kept)
    }


def long_setters(cls: type[Driver]) -> dict[str, str]:
    """Returns the timeout of each tag that has a long setter."""
    methods = {tag: inspect.getattr_static(cls, name) for tag, name in setters(cls).items()}
    return {
        tag: vars(method)["timeout"]
        for tag, method in methods.items()
        if inspect.isfunction(method) and "timeout" in vars(method)
    }


def is_repeatable(cls: type[Driver], tag: str) -> bool:
    """Returns whether a tag's long setter may be called again after an interruption."""
    setter = inspect.getattr_static(cls, setters(cls)[tag])
    return bool(vars(setter).get("repeatable"))


def declared_cleanups(cls: type[Driver]) -> dict[str, str]:
    """Returns the name of the cleanup for each long setter that has one. A setter that declares
    none inherits that of a base class, whose setter it may call.
    """
    cleanups = {}
    for _, value in _attributes(cls):
        declared = vars(value) if inspect.isfunction(value) else {}
        if "writes" in declared and declared.get("cleanup") is not None:
            cleanups[declared["writes"].name] = declared["cleanup"]

    return {tag: cleanups[tag] for tag in long_setters(cls) if tag in cleanups}


def handlers(cls: type[Driver]) -> list[tuple[str, str]]:
    """Returns the name of each `@on` method with each tag or glob that it subscribes to."""
    methods = {
        name: vars(value)
        for name, value in _attributes(cls)
        if inspect.isfunction(value) and "subscriptions" in vars(value)
    }
    return [
        (name, tag) for name, attributes in methods.items() for tag in attributes["subscriptions"]
    ]
