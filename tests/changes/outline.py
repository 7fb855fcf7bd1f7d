"""Splits a file into the parts that can change separately, and finds which other parts each one names."""

from __future__ import annotations

import ast
import hashlib
import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from tests.changes.probes import FUNCTION, find_functions, has_probes

FILE_NAME = re.compile(r"\w+(\.[a-z]+)+")
CACHES = {"cache", "lru_cache", "cached"}


@dataclass
class Part:
    """A whole file, a function, or a declaration such as a constant, an import, or a class without its methods."""

    digest: str = ""
    marks_each_use: bool = False
    """Otherwise it runs once in a process, and is used by whatever names it."""
    names: set[str] = field(default_factory=set)
    """Dotted names, such as `zkdash.store.Store.open`."""
    calls: set[str] = field(default_factory=set)
    """Those of the names that it calls itself."""
    data_files: set[str] = field(default_factory=set)
    """The files beside its module that its strings may name."""
    origin: str = ""
    """For an import, the dotted name of what it stands for."""


def outline_file(file: str, content: bytes) -> dict[str, Part]:
    """Return the parts `FILE`, `FILE::NAME` and `FILE::`, which is all of the module that has no name of its own."""
    parts = {file: Part(digest_of(content), marks_each_use=True)}
    if not file.endswith(".py") or file.startswith("tests/data/"):
        return parts
    try:
        module = ast.parse(content)
    except SyntaxError:  # all its other parts are gone then, which selects their tests
        return parts

    outline = ModuleOutline(file, module)
    if has_probes(file):
        outline.add_statements(module)
    else:
        outline.add("", module)
    return parts | outline.parts


def digest_of(content: bytes) -> str:
    return hashlib.blake2b(content, digest_size=8).hexdigest()


def module_of(file: str) -> str:
    return file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


class ModuleOutline:
    def __init__(self, file: str, module: ast.Module) -> None:
        self.parts: dict[str, Part] = {}
        self._file = file
        self._imports: dict[str, str] = {}
        for node in ast.walk(module):
            if isinstance(node, ast.Import | ast.ImportFrom):
                self._imports.update(list_imports(node))

    def add_statements(self, module: ast.Module) -> None:
        for name, function in find_functions(module.body):
            decorators = {ast.unparse(getattr(node, "func", node)).split(".")[-1] for node in function.decorator_list}
            self.add(name, function).marks_each_use = "." in name or not decorators & CACHES

        for statement in module.body:
            match statement:
                case ast.FunctionDef() | ast.AsyncFunctionDef():
                    self._add_registration(statement)
                case ast.ClassDef():
                    remove_methods(statement)
                    self.add(statement.name, statement)
                case ast.Import() | ast.ImportFrom():
                    for name, origin in list_imports(statement):
                        self.add(name, ast.Constant(origin)).origin = origin
                case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                    self.add(name, statement)
                case ast.Expr(value=ast.Constant()):
                    self.add("__doc__", statement)
                case _:
                    self.add("", statement)

    def _add_registration(self, function: ast.FunctionDef) -> None:
        """With `@api.get(…)`, the signature and the docstring of a function are part of `api`."""
        for decorator in function.decorator_list:
            match decorator:
                case ast.Call(func=ast.Attribute(value=ast.Name(id=owner))) if owner not in self._imports:
                    docstring = ast.Constant(ast.get_docstring(function))
                    self.add(owner, ast.Tuple([decorator, function.args, function.returns or docstring, docstring]))

    def add(self, name: str, node: ast.AST) -> Part:
        """Add code to a part. Comments and formatting make no difference."""
        part = self.parts.setdefault(f"{self._file}::{name}", Part())
        part.digest = digest_of(f"{part.digest}{ast.dump(node)}".encode())
        for child in walk_without_signatures(node):
            part.names.update(self._resolve(child))
            if isinstance(child, ast.Constant) and isinstance(child.value, str) and FILE_NAME.fullmatch(child.value):
                part.data_files.add(f"{self._file.rpartition('/')[0]}/{child.value}")
        for call in find_calls(node):
            part.calls.update(self._resolve(call.func))
        return part

    def _resolve(self, node: ast.AST) -> list[str]:
        """Return the dotted names that `name` or `name.attribute` may refer to."""
        attributes = ""
        while isinstance(node, ast.Attribute):
            attributes = f".{node.attr}{attributes}"
            node = node.value
        if not isinstance(node, ast.Name):
            return []

        names = [f"{module_of(self._file)}.{node.id}"]
        if node.id in self._imports:
            names.append(self._imports[node.id] + attributes)
        return names


def list_imports(statement: ast.Import | ast.ImportFrom) -> Iterator[tuple[str, str]]:
    """Yield each name that an import binds, with the dotted name of what it stands for."""
    for alias in statement.names:
        if isinstance(statement, ast.ImportFrom):
            yield alias.asname or alias.name, f"{statement.module}.{alias.name}"
        elif alias.asname:
            yield alias.asname, alias.name
        else:
            package = alias.name.partition(".")[0]
            yield package, package


def remove_methods(definition: ast.ClassDef) -> None:
    """Leave only the names of those methods that can take effect without any new call: special and overriding ones."""
    body = []
    for statement in definition.body:
        if not isinstance(statement, FUNCTION):
            body.append(statement)
        elif statement.name.startswith("__") or (definition.bases and not statement.name.startswith("_")):
            body.append(ast.Constant(statement.name))
    definition.body = body


def walk_without_signatures(node: ast.AST) -> Iterator[ast.AST]:
    """Yield all nodes but the types of parameters and results, which make no difference when the code runs."""
    yield node
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.arg) and child is not getattr(node, "returns", None):
            yield from walk_without_signatures(child)


def find_calls(node: ast.AST) -> Iterator[ast.Call]:
    """Yield the calls in some code, without those in the functions that it merely defines."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.Call):
            yield child
        if not isinstance(child, (*FUNCTION, ast.Lambda)):
            yield from find_calls(child)
