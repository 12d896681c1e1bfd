"""A Griffe extension for the Python API reference. Griffe reads the sources without importing them,
so the build needs no Qt or Bluesky.

The clients create most methods from plans, as in `set = _call(_commands.set)`. The extension shows
such an attribute as the method that `with_signature_of` makes of it at run time.
"""

import re
from collections.abc import Iterator
from typing import Any

import griffe

FROM_PLAN = re.compile(r"\b(_call|_loop|_batches|_blocking|_awaitable)\((_\w+\.\w+)\)")
# These results differ from the annotation of the plan.
RESULTS = {"_loop": "Iterator[Update]", "_batches": "Iterator[Batch]"}
READINGS = "Reading | Readings"
# The reference shows one name for each thing.
OLDER_NAMES = {"Tag": "run", "AsyncTag": "run", "Ramp": "hold"}


class Methods(griffe.Extension):
    def on_package(self, *, pkg: griffe.Module, **_: Any) -> None:
        # Griffe would add the constructors of dataclasses only after this extension.
        griffe.DataclassesExtension().on_package(pkg=pkg)
        for cls in classes(pkg):
            for name, member in list(cls.members.items()):
                if isinstance(member, griffe.Attribute) and (
                    found := FROM_PLAN.search(str(member.value))
                ):
                    # The class's module imports the plan's module from a subpackage.
                    plan_module, _dot, plan_name = found[2].partition(".")
                    plan_path = cls.module.resolve(plan_module).removeprefix(f"{pkg.name}.")
                    plan = pkg[f"{plan_path}.{plan_name}"]
                    cls.set_member(name, method(member, found[1], plan))
            hide_private_parameters(cls)
            if OLDER_NAMES.get(cls.name) in cls.members:
                cls.del_member(OLDER_NAMES[cls.name])
        for module in (pkg, pkg["aio"]):
            module.exports = sorted(
                module.exports or (), key=lambda name: (name != "connect", name != "Lab")
            )
        # The descriptor `step` returns a function with the descriptor's docstring.
        step = griffe.Function(
            "step",
            docstring=pkg["program._StepTag"].docstring,
            lineno=pkg["program.Program.once"].lineno,
        )
        step.parameters = griffe.Parameters(
            *list(pkg["program._StepMethod"].overloads["__call__"][-1].parameters)
        )
        pkg["program.Program"].set_member("step", step)
        pkg["driver.bench.Bench.run_program"].docstring = griffe.Docstring(
            "The same as [`run_program`][labkeeper.driver.bench.run_program]."
        )


def classes(module: griffe.Module) -> Iterator[griffe.Class]:
    for member in module.members.values():
        if isinstance(member, griffe.Class):
            yield member
        elif isinstance(member, griffe.Module):
            yield from classes(member)


def method(attribute: griffe.Attribute, wrapper: str, plan: griffe.Function) -> griffe.Function:
    is_of_tag = wrapper in ("_blocking", "_awaitable")
    result = RESULTS.get(wrapper) or str(plan.returns).removeprefix("Plan[").removesuffix("]")
    function = griffe.Function(
        attribute.name,
        parameters=griffe.Parameters(*list(plan.parameters)[2 if is_of_tag else 1 :]),
        returns=READINGS if result == "Any" else result,
        lineno=attribute.lineno,
        parent=attribute.parent,
    )
    link = f"[`Lab.{attribute.name}`][labkeeper.Lab.{attribute.name}]"
    if is_of_tag:
        function.docstring = griffe.Docstring(
            f"Calls {link} with this tag as its first argument.", parent=function
        )
    elif plan.docstring and attribute.module.name != "aio":
        function.docstring = griffe.Docstring(
            plan.docstring.value,
            parent=function,
            parser="google",
            parser_options=plan.docstring.parser_options,
        )
    return function


def hide_private_parameters(cls: griffe.Class) -> None:
    """A constructor that only the package calls is not shown. A dataclass shows its public
    fields.
    """
    constructor = cls.members.get("__init__")
    if not isinstance(constructor, griffe.Function):
        return
    if (
        "dataclass" in cls.labels
        or cls.name == "Shell"
        or (cls.docstring is not None and "Args:" in cls.docstring.value)
    ):
        constructor.parameters = griffe.Parameters(
            *(each for each in constructor.parameters if not each.name.startswith("_"))
        )
    else:
        cls.del_member("__init__")
