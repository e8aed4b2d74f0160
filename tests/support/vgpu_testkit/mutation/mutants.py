"""The mutants of a module: its source with one small fault in one function. Pure."""

import ast
import copy
from collections.abc import Iterator
from dataclasses import dataclass

_COMPARISONS = {ast.Eq: ast.NotEq, ast.In: ast.NotIn, ast.Is: ast.IsNot, ast.Lt: ast.GtE, ast.Gt: ast.LtE}
_OPPOSITES = {**_COMPARISONS, ast.And: ast.Or, ast.Add: ast.Sub}
_OPPOSITES |= {second: first for first, second in _OPPOSITES.items()}
_OPPOSITE_CALLS = {"all": "any", "any": "all", "min": "max", "max": "min"}
_UNMUTATED_CALLS = ("_log.", "super(")


@dataclass(frozen=True, slots=True, kw_only=True)
class Mutant:
    """A whole module with one fault. `function` is the qualified name of the outermost function around the fault."""

    function: str
    line: int
    change: str
    module: ast.Module


def mutants_of(source: str) -> Iterator[Mutant]:
    """Yields each mutant. Its `module` is valid only until the next one is requested."""
    module = ast.parse(source)
    for name, function in _functions(module.body, prefix=""):
        for parent, node in list(_nodes(function)):
            if (faulty := _faulty(node)) is not None:
                _replace(parent, node, ast.fix_missing_locations(ast.copy_location(faulty, node)))
                yield Mutant(function=name, line=node.lineno, change=f"{_shown(node)} -> {_shown(faulty)}", module=module)
                _replace(parent, faulty, node)


def _functions(statements: list[ast.stmt], *, prefix: str) -> Iterator[tuple[str, ast.AST]]:
    for statement in statements:
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef):
            yield prefix + statement.name, statement
        elif isinstance(statement, ast.ClassDef):
            yield from _functions(statement.body, prefix=f"{prefix}{statement.name}.")


def _nodes(parent: ast.AST) -> Iterator[tuple[ast.AST, ast.AST]]:
    """Each node that runs with the function, and its parent. Signatures, logging and error messages are omitted."""
    decorators = getattr(parent, "decorator_list", ())
    for node in ast.iter_child_nodes(parent):
        is_logging = isinstance(node, ast.Expr) and ast.unparse(node).startswith(_UNMUTATED_CALLS)
        if not (is_logging or node in decorators or isinstance(node, ast.arguments | ast.Raise)):
            yield parent, node
            yield from _nodes(node)


def _faulty(node: ast.AST) -> ast.AST | None:
    match node:
        case ast.Compare(ops=[operator]):
            return _with(node, ops=[_OPPOSITES[type(operator)]()])
        case ast.BoolOp(op=operator) | ast.BinOp(op=ast.Add() | ast.Sub() as operator):
            return _with(node, op=_OPPOSITES[type(operator)]())
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            return ast.Call(func=ast.Name("bool", ast.Load()), args=[operand], keywords=[])
        case ast.Call(func=ast.Name(id=name)) if name in _OPPOSITE_CALLS:
            return _with(node, func=ast.Name(_OPPOSITE_CALLS[name], ast.Load()))
        case ast.Constant(value=bool(value)):
            return ast.Constant(not value)
        case ast.Expr(value=ast.Call() | ast.Await()):
            return ast.Pass()
    return None


def _with(node: ast.AST, **fields: object) -> ast.AST:
    changed = copy.copy(node)
    vars(changed).update(fields)
    return changed


def _replace(parent: ast.AST, old: ast.AST, new: ast.AST) -> None:
    for field, value in ast.iter_fields(parent):
        if value is old:
            setattr(parent, field, new)
        elif isinstance(value, list):
            value[:] = [new if item is old else item for item in value]


def _shown(node: ast.AST) -> str:
    return ast.unparse(node)[:80]
