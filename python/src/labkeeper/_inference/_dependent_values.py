"""Finds the commands whose values a program has computed from a measurement that its replay lacks.

The replay uses a placeholder, and a result such as the index of a maximum looks like any other
number. The source code shows where it goes: into the variables that are assigned from it, directly
or under a condition, and from there into the arguments of a call.

The order of statements is ignored, so a variable that depends on the placeholder anywhere in its
function does so everywhere.
"""

from __future__ import annotations

import ast
import copy
from collections.abc import Iterable, Iterator
from functools import cache, lru_cache
from itertools import pairwise
from types import CodeType

from . import _call_stack

Function = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda
# A variable with its outermost function, or an attribute or a global name without one.
Variable = tuple[Function | None, str]

# The methods that store their arguments in a container.
_STORING_METHODS = (
    "append",
    "appendleft",
    "extend",
    "insert",
    "add",
    "update",
    "setdefault",
    "put",
)


class DependentValues:
    def __init__(self, outermost: CodeType) -> None:
        self._outermost = outermost
        self._uses: set[ast.AST] = set()
        """The expressions that have used a placeholder themselves."""
        self._results: set[ast.AST] = set()
        """These expressions, and the calls that have led to them."""
        self._sources: set[_Source] = set()

    def note_use(self) -> None:
        """Notes that the caller's current expression uses a placeholder."""
        for depth, (source, node) in enumerate(self._stack()):
            self._sources.add(source)
            self._results.add(node)
            if depth == 0:
                self._uses.add(node)

    def is_dependent(self) -> bool:
        """Whether the caller's current call or assignment has a value from a placeholder."""
        stack = self._stack()
        if not stack:
            return False

        sources = self._sources | {source for source, _ in stack}
        flow = _flow(frozenset(sources), frozenset(self._results)).copy()

        # Each call passes its arguments on to the function that it has called.
        for (source, inner), (_, call) in reversed(list(pairwise(stack))):
            flow.pass_arguments(call, source.enclosing_function(inner))

        source, node = stack[0]
        if isinstance(node, ast.Call):
            return node in self._uses or any(map(flow.is_dependent, _command_arguments(node)))
        return flow.is_dependent(node)

    def _stack(self) -> list[tuple[_Source, ast.AST]]:
        """Returns the expression that each frame of the program executes, innermost first."""
        stack = []
        for frame in _call_stack._program_frames(self._outermost):
            if str(frame.f_globals.get("__name__")).startswith("labkeeper."):
                continue

            source = _source(frame.f_code.co_filename)
            if node := _executing(frame.f_code, frame.f_lasti, source):
                stack.append((source, node))
        return stack


class _Source:
    """The syntax tree of one file."""

    def __init__(self, file: str) -> None:
        self.nodes = _call_stack._nodes(file)
        self.parents = {child: node for node in self.nodes for child in ast.iter_child_nodes(node)}
        self._globals = {
            name for node in self.nodes if isinstance(node, ast.Global) for name in node.names
        }

    def functions_around(self, node: ast.AST) -> Iterator[Function]:
        while parent := self.parents.get(node):
            if isinstance(parent, Function):
                yield parent
            node = parent

    def enclosing_function(self, node: ast.AST) -> Function | None:
        return next(self.functions_around(node), None)

    def variable(self, node: ast.AST, name: str) -> Variable:
        functions = list(self.functions_around(node))
        return (functions[-1] if functions and name not in self._globals else None), name


@cache
def _source(file: str) -> _Source:
    return _Source(file)


@cache
def _executing(code: CodeType, offset: int, source: _Source) -> ast.AST | None:
    """Returns the innermost expression or statement around an instruction."""
    line, end_line, column, end_column = list(code.co_positions())[offset // 2]
    start, end = (line or 0, column or 0), (end_line or 0, end_column or 0)

    found = None
    for node in source.nodes:
        if isinstance(node, ast.expr | ast.stmt):
            node_end = (node.end_lineno or 0, node.end_col_offset or 0)
            if (node.lineno, node.col_offset) <= start and end <= node_end:
                found = node
    return found


class _Flow:
    """The expressions and variables that depend on a placeholder."""

    def __init__(self, sources: Iterable[_Source], results: frozenset[ast.AST]) -> None:
        self._source_of = {node: source for source in sources for node in source.nodes}
        self._results = results
        self._variables: set[Variable] = set()

    def copy(self) -> _Flow:
        duplicate = copy.copy(self)
        duplicate._variables = set(self._variables)
        return duplicate

    def is_dependent(self, expression: ast.AST) -> bool:
        return any(
            node in self._results or not self._variables.isdisjoint(self._named_by(node))
            for node in ast.walk(expression)
        )

    def spread(self) -> None:
        """Follows the assignments until they add no further variable."""
        count = -1
        while count != len(self._variables):
            count = len(self._variables)
            for node in self._source_of:
                self._follow(node)

    def pass_arguments(self, call: ast.AST, function: Function | None) -> None:
        if not isinstance(call, ast.Call) or function is None:
            return

        parameters = [*function.args.posonlyargs, *function.args.args]
        if parameters and parameters[0].arg in ("self", "cls"):
            del parameters[0]
        receivers = [*parameters, *function.args.kwonlyargs]
        receivers += filter(None, (function.args.vararg, function.args.kwarg))

        # Behind a star or another function, such as `once`, any parameter may get any argument.
        is_direct = _called_name(call) == getattr(function, "name", None)
        is_plain = is_direct and not any(isinstance(each, ast.Starred) for each in call.args)
        by_position = dict(zip(call.args, parameters, strict=False))
        by_name = {parameter.arg: parameter for parameter in receivers}
        matches = [(value, by_position.get(value)) for value in call.args]
        matches += [(each.value, by_name.get(each.arg or "")) for each in call.keywords]

        count = len(self._variables)
        for value, parameter in matches:
            if value in _command_arguments(call) and self.is_dependent(value):
                for receiver in [parameter] if parameter and is_plain else receivers:
                    self._variables.add(self._source_of[receiver].variable(receiver, receiver.arg))

        if len(self._variables) > count:
            self.spread()

    def _named_by(self, node: ast.AST) -> list[Variable]:
        if isinstance(node, ast.Name):
            return [self._source_of[node].variable(node, node.id), (None, node.id)]
        if isinstance(node, ast.Attribute):
            return [(None, f".{node.attr}")]
        return []

    def _follow(self, node: ast.AST) -> None:
        if isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign | ast.NamedExpr):
            if node.value and self.is_dependent(node.value):
                self._mark_stores(node)
        elif isinstance(node, ast.For | ast.comprehension):
            if self.is_dependent(node.iter):
                self._mark_stores(node)
        elif isinstance(node, ast.If | ast.While):
            if self.is_dependent(node.test):
                self._mark_stores(node)
        elif isinstance(node, ast.Match):
            if self.is_dependent(node.subject):
                self._mark_stores(node)
        elif isinstance(node, ast.Return | ast.Yield):
            if node.value and self.is_dependent(node.value):
                self._mark_stores(node)
        elif isinstance(node, ast.Call):
            self._follow_call(node)

    def _follow_call(self, call: ast.Call) -> None:
        if not any(map(self.is_dependent, _command_arguments(call))):
            return

        name = _called_name(call)
        if name in _STORING_METHODS:
            self._mark_stores(call)

        # A method may keep its argument in an attribute.
        for function in self._source_of:
            if isinstance(function, ast.FunctionDef) and function.name == name:
                for node in ast.walk(function):
                    if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
                        self._mark(node)

    def _mark_stores(self, block: ast.AST) -> None:
        """Marks everything that a piece of code assigns, adds to, or returns."""
        for node in ast.walk(block):
            if isinstance(getattr(node, "ctx", None), ast.Store):
                self._mark(node)
            elif isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
                if node.func.attr in _STORING_METHODS:
                    self._mark(node.func.value)
            elif isinstance(node, ast.Return | ast.Yield) and node.value:
                function = self._source_of[node].enclosing_function(node)
                if isinstance(function, ast.FunctionDef):
                    self._variables |= {(None, function.name), (None, f".{function.name}")}

    def _mark(self, target: ast.AST) -> None:
        while isinstance(target, ast.Subscript):
            target = target.value
        self._variables.update(self._named_by(target)[:1])


@lru_cache(maxsize=4)
def _flow(sources: frozenset[_Source], results: frozenset[ast.AST]) -> _Flow:
    """The result is cached, because each command of a cleanup waits for it."""
    flow = _Flow(sources, results)
    flow.spread()
    return flow


def _called_name(call: ast.Call) -> str:
    if isinstance(call.func, ast.Attribute):
        return call.func.attr
    return call.func.id if isinstance(call.func, ast.Name) else ""


def _command_arguments(call: ast.Call) -> list[ast.expr]:
    """Returns the arguments of a call, except the name of a step and the reason of a command."""
    positional = call.args[1:] if _called_name(call) in ("once", "step") else call.args
    return [*positional, *(each.value for each in call.keywords if each.arg != "reason")]
