"""Devices and tags as objects. Their methods call the client that returned them, with the tag's
name as the first argument.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, Self, TypeVar, cast

from .._formats import _html
from .._formats._time import Duration
from .._plans import _commands, _history, _until
from .._plans._hints import did_you_mean, unknown_tag_error
from .._plans._tags import is_glob
from .._rpc._core import UNKNOWN_TAG, Plan
from .._rpc._session import Session
from .._rpc._wire import Message, enum_name
from ..errors import Rejected
from ..types import Outcome, Ramp, Reading
from ._shell import with_signature_of

P = ParamSpec("P")
T = TypeVar("T")


class TagName(str):
    """A tag's name, with a reference to a client. As a string, it is accepted wherever a name
    is.
    """

    _lab: Any
    _parameters: tuple[str, ...]

    @classmethod
    def _of(cls, lab: Any, reading: Message) -> Self:
        tag = cls(reading.tag)
        tag._lab = lab
        tag._parameters = tuple(reading.parameters)
        return tag

    @property
    def ramp(self) -> Ramp:
        """An object that can pause, resume or stop the tag's ramp."""
        return cast(Ramp, self._lab.ramp(str(self)))

    def __bool__(self) -> bool:
        raise TypeError(f"{self} is a tag, not its value: call .get() or .measure()")

    def __eq__(self, other: object) -> bool:
        if isinstance(other, int | float):
            raise TypeError(f"{self} is a tag, not its value: call .get() or .measure()")
        return str(self) == other

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__

    def __dir__(self) -> list[str]:
        # Completion offers the tag's own methods, and not those of a string or an older name.
        return [name for name in dir(type(self)) if not hasattr(str, name) and name != "run"]

    def __reduce__(self) -> tuple[Any, ...]:
        # The client cannot be pickled, so another process receives the plain name.
        return str, (str(self),)

    def _run_with(self, positional: tuple[Any, ...], named: dict[str, Any]) -> Any:
        """Calls the action with the arguments of a call."""
        names = self._parameters
        if not names:
            if named or len(positional) > 1:
                raise TypeError(
                    f"{self} takes at most one value; for options such as key= or timeout=, use "
                    ".run(...)"
                )
            return self._lab.run(str(self), *positional)

        arguments = dict(zip(names, positional, strict=False))
        if len(positional) > len(names) or named.keys() - (set(names) - arguments.keys()):
            raise TypeError(
                f"{self} takes ({', '.join(names)}), each at most once; for options such as key= "
                "or timeout=, use .run(...)"
            )
        return self._lab.run(str(self), arguments=arguments | named)


def _forward(plan: Callable[..., Any]) -> Any:
    def method(tag: TagName, /, *args: Any, **kwargs: Any) -> Any:
        return getattr(tag._lab, plan.__name__)(str(tag), *args, **kwargs)

    return with_signature_of(plan, method, owner="Tag", bound_parameters=2)


def _blocking(
    plan: Callable[Concatenate[Session, str, P], Plan[T]],
) -> Callable[Concatenate[TagName, P], T]:
    return cast("Callable[Concatenate[TagName, P], T]", _forward(plan))


def _awaitable(
    plan: Callable[Concatenate[Session, str, P], Plan[T]],
) -> Callable[Concatenate[TagName, P], Coroutine[Any, Any, T]]:
    return cast("Callable[Concatenate[TagName, P], Coroutine[Any, Any, T]]", _forward(plan))


class Tag(TagName):
    """A tag of a `Device`. `tag.set(5)` is the same as `lab.set(tag, 5)`. Calling an action runs it
    and returns its result.
    """

    set = _blocking(_commands.set)
    call = run = _blocking(_commands.run)
    stop = _blocking(_commands.stop)
    select = _blocking(_commands.select)
    until = _blocking(_until.until)
    history = _blocking(_history.history)

    def get(self) -> Reading:
        """Returns the latest sample.

        Examples:
            >>> lab["furnace/psu-1"].voltage.get().unit
            'V'
        """
        return cast(Reading, self._lab.read(str(self)))

    def measure(self, *, timeout: Duration | None = None) -> Reading:
        """Has the device read now, and returns that sample.

        Args:
            timeout: The longest wait through a takeover. The default is the lab's timeout.

        Examples:
            >>> lab["furnace/psu-1"].voltage.measure().quality
            'good'
        """
        return cast(Reading, self._lab.measure(str(self), timeout=timeout))

    if TYPE_CHECKING:

        def __call__(self, /, *positional: Any, **named: Any) -> Any: ...


class AsyncTag(TagName):
    """Like `labkeeper.Tag`, but its methods must be awaited."""

    set = _awaitable(_commands.set)
    call = run = _awaitable(_commands.run)
    stop = _awaitable(_commands.stop)
    select = _awaitable(_commands.select)
    until = _awaitable(_until.until)
    history = _awaitable(_history.history)

    async def get(self) -> Reading:
        """Returns the latest sample.

        Examples:
            >>> psu = await lab["furnace/psu-1"]
            >>> (await psu.voltage.get()).unit
            'V'
        """
        return cast(Reading, await self._lab.read(str(self)))

    async def measure(self, *, timeout: Duration | None = None) -> Reading:
        """Has the device read now, and returns that sample. It has the parameters of
        `labkeeper.Tag.measure`.

        Examples:
            >>> psu = await lab["furnace/psu-1"]
            >>> (await psu.voltage.measure()).quality
            'good'
        """
        return cast(Reading, await self._lab.measure(str(self), timeout=timeout))

    if TYPE_CHECKING:

        async def __call__(self, /, *positional: Any, **named: Any) -> Any: ...


# Only actions are callable, because pandas calls a callable key instead of looking it up, as in
# `frame[psu.voltage]`.
class _Action(Tag):
    def __call__(self, /, *positional: Any, **named: Any) -> Any:
        """Calls the action, and returns its result."""
        return _result(self._run_with(positional, named))


class _AsyncAction(AsyncTag):
    async def __call__(self, /, *positional: Any, **named: Any) -> Any:
        """Calls the action, and returns its result."""
        return _result(await self._run_with(positional, named))


def _result(outcome: Outcome) -> Any:
    return outcome.result


TagType = TypeVar("TagType", bound=TagName)


class DeviceOf(Generic[TagType]):
    """The tags that a device had when it was looked up. The class has no public members, so that
    every tag name can be an attribute.
    """

    _path: str
    _tags: Mapping[str, TagType]

    def __init__(self, path: str, tags: Mapping[str, TagType]) -> None:
        # The tags are stored as real attributes, because IPython completes `device.tag.<Tab>` only
        # if that needs no `__getattr__`.
        aliases = {name.replace("-", "_").replace(".", "_"): tag for name, tag in tags.items()}
        vars(self).update(
            aliases | {name: tag for name, tag in tags.items() if name in aliases},
            _path=path,
            _tags=tags,
        )

    def __getattr__(self, name: str) -> TagType:
        if name.startswith("_"):
            raise AttributeError(name)
        raise AttributeError(self._describe_missing(name))

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError(
            f"an assignment does not write to {self._path}: call .{name}.set({value!r})"
        )

    def __getitem__(self, name: str) -> TagType:
        if name not in self._tags:
            raise KeyError(self._describe_missing(str(name)))
        return self._tags[name]

    def __iter__(self) -> Iterator[TagType]:
        return iter(self._tags.values())

    def __repr__(self) -> str:
        return f"<Device {self._path}: {', '.join(self._tags)}>"

    def _repr_html_(self) -> str:
        rows = [(name, "action" if callable(tag) else "tag") for name, tag in self._tags.items()]
        return _html.table(("name", "kind"), rows, len(rows), caption=self._path)

    def _ipython_key_completions_(self) -> list[str]:
        return list(self._tags)

    def _describe_missing(self, name: str) -> str:
        return (
            f"{self._path} has no tag {name!r}. "
            f"{did_you_mean(name, self._tags)}lab.get('{self._path}/*') lists its tags."
        )


class Device(DeviceOf[Tag]):
    """A device, from `lab["segment/device"]`. Its tags are attributes and items. Iterating over it
    yields the tags.
    """


class AsyncDevice(DeviceOf[AsyncTag]):
    """Like `labkeeper.Device`, from `await lab["segment/device"]`."""


def find(session: Session, path: str, *, is_async: bool) -> Plan[Any]:
    """Returns the device "segment/device", or the tag "segment/device/tag"."""
    if not isinstance(path, str) or is_glob(path) or path.count("/") > 2:
        raise TypeError(
            f"lab[{path!r}]: expected 'SEGMENT/DEVICE'; for lists and globs, use lab.get"
        )

    segment, name, *tag_name = [*path.split("/"), ""] if "/" not in path else path.split("/")
    readings = []
    if name:
        response = yield from session.read_local(
            "TagService/GetTags", selectors=[f"{segment}/{name}/*"]
        )
        readings = response.tags

    if not readings:
        known_names = yield from names(session)
        devices = {known for known in known_names if known.count("/") == 1}
        wanted = f"{segment}/{name}".rstrip("/")
        remedy = (
            f"{did_you_mean(wanted, sorted(devices))}Use segment/device; lab.get('**') lists all "
            "tags."
        )
        raise Rejected(f"{wanted} is not a device of this site", UNKNOWN_TAG, remedy)

    actions = yield from _actions(session, name, readings)
    plain = AsyncTag if is_async else Tag
    action = _AsyncAction if is_async else _Action
    tags: dict[str, Any] = {}
    for reading in readings:
        short = reading.tag.rpartition("/")[2]
        tags[short] = (action if short in actions else plain)._of(session.via.lab, reading)

    if not tag_name:
        return (AsyncDevice if is_async else Device)(f"{segment}/{name}", tags)
    if tag_name[0] not in tags:
        raise unknown_tag_error(path, f"lab['{segment}/{name}'] shows the device's tags.")
    return tags[tag_name[0]]


def _actions(session: Session, device: str, readings: list[Message]) -> Plan[set[str]]:
    """Returns the names of a device's actions. Only the site configuration distinguishes them from
    setpoints.
    """
    if all(enum_name("Access", reading.access) == "read" for reading in readings):
        return set()

    response = yield from session.read_local("SiteService/GetSite")
    configured = response.site.devices[device].tags
    return {name for name, tag in configured.items() if tag.HasField("action")}


def names(session: Session) -> Plan[list[str]]:
    """Returns the names of all devices and tags. It tries one node only, so that completion does
    not block while the site is down.
    """
    response = yield from session.nodes.call(
        "TagService/GetTags", {"selectors": ["**"]}, session.until(0)
    )
    tags = [reading.tag for reading in response.tags]
    return [*dict.fromkeys(tag.rpartition("/")[0] for tag in tags), *tags]
