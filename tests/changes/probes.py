"""Notes which functions, templates and files a test uses, in pytest and in every Python that a test starts.

Each of them has a name, such as `zkdash/app.py::ZkDash.start`, and a slot: one byte in a file that these processes
share. Marking a slot costs almost nothing, and the mark stays if the process is killed.
"""

from __future__ import annotations

import ast
import builtins
import mmap
import os
import sys
import zlib
from collections.abc import Iterator
from importlib.machinery import PathFinder, SourceFileLoader
from itertools import pairwise

__tracebackhide__ = True
ROOT = __file__.removesuffix("tests/changes/probes.py")
MARKS_VARIABLE = "ZKDASH_TEST_MARKS"
SLOTS = 1 << 22
"""If two names share a slot, a change selects a few tests too many."""
BYTECODE_SUFFIX = f".probes-{os.stat(__file__).st_size}.pyc"  # noqa: PTH116 - pathlib would slow down each start
"""It changes with this file, which decides what the bytecode contains."""
FUNCTION = (ast.FunctionDef, ast.AsyncFunctionDef)
LOADED_AT_START = ("zkdash/", "templates/", "static/")
"""zkdash reads these whether or not a test needs them."""


def slot_of(name: str) -> int:
    return zlib.crc32(os.fsencode(name)) % SLOTS


def has_probes(file: str) -> bool:
    """Return whether the functions of a Python file mark their slots. pytest compiles tests and conftests itself."""
    is_ours = file.startswith(("zkdash/", "tests/", "bench/", "docs/")) and not file.startswith("tests/data/")
    return is_ours and not file.rpartition("/")[2].startswith(("test_", "conftest."))


def find_functions(block: list[ast.stmt], prefix: str = "") -> Iterator[tuple[str, ast.FunctionDef]]:
    """Yield the functions and methods of a module, with their qualified names."""
    for statement in block:
        if isinstance(statement, FUNCTION):
            yield prefix + statement.name, statement
        elif isinstance(statement, ast.ClassDef):
            yield from find_functions(statement.body, f"{prefix}{statement.name}.")


def install() -> mmap.mmap:
    """Start marking in the file that the environment names, and return its content."""
    with open(os.environ[MARKS_VARIABLE], "r+b") as file:  # noqa: PTH123 - as above
        marks = mmap.mmap(file.fileno(), SLOTS)

    is_installed = hasattr(builtins, "__marks__")
    builtins.__marks__ = marks
    if not is_installed:
        sys.meta_path.insert(sys.meta_path.index(PathFinder), ProbingFinder)
        sys.addaudithook(mark_files)
    return marks


def mark(name: str) -> None:
    builtins.__marks__[slot_of(name)] = 1


class ProbingFinder(PathFinder):
    @classmethod
    def find_spec(cls, fullname, path=None, target=None):
        spec = super().find_spec(fullname, path, target)
        if spec is not None and type(spec.loader) is SourceFileLoader and has_probes(spec.origin.removeprefix(ROOT)):
            spec.loader = ProbingLoader(fullname, spec.origin)
        return spec

    @classmethod
    def find_distributions(cls, *_arguments, **_options):
        """Leave that to PathFinder, or each entry point would be found twice."""
        return ()


class ProbingLoader(SourceFileLoader):
    """Compiles a module with probes, and caches that beside the ordinary bytecode."""

    def source_to_code(self, data, path, *_arguments, **_options):
        module = ast.parse(data, path)
        for name, function in find_functions(module.body):
            add_probes(function, slot_of(f"{path.removeprefix(ROOT)}::{name}"))
        return compile(module, path, "exec", dont_inherit=True)

    def get_data(self, path):
        return super().get_data(path.replace(".pyc", BYTECODE_SUFFIX))

    def set_data(self, path, data, **options):
        super().set_data(path.replace(".pyc", BYTECODE_SUFFIX), data, **options)

    def exec_module(self, module):
        super().exec_module(module)
        if module.__name__ == "zkdash.web.core.rendering":  # importing Jinja earlier would slow down commands
            probe_templates()


def add_probes(function: ast.FunctionDef, slot: int) -> None:
    """Let a function mark its slot, and also the functions within it, which may run much later."""
    for node in [node for node in ast.walk(function) if isinstance(node, FUNCTION)]:
        probe = ast.parse(f"__marks__[{slot}] = 1").body[0]
        for part in ast.walk(probe):
            ast.copy_location(part, node.body[0])
        node.body.insert(0 if ast.get_docstring(node) is None else 1, probe)


def probe_templates() -> None:
    """Mark a template when it's rendered or extended, and when one of its macros is called."""
    from jinja2 import Template
    from jinja2.runtime import Macro

    create_template = Template._from_namespace.__func__
    invoke_macro = Macro._invoke

    def create_probed_template(cls, environment, namespace, template_globals):
        render = namespace["root"]
        file = namespace["__file__"].removeprefix(ROOT)

        def mark_and_render(context):
            mark(file)
            return render(context)

        namespace["root"] = mark_and_render
        return create_template(cls, environment, namespace, template_globals)

    def mark_and_invoke(macro, arguments, autoescape):
        mark(macro._func.__code__.co_filename.removeprefix(ROOT))
        return invoke_macro(macro, arguments, autoescape)

    Template._from_namespace = classmethod(create_probed_template)
    Macro._invoke = mark_and_invoke


def mark_files(event: str, arguments: tuple) -> None:
    """Mark `FILE` when it's opened, `DIRECTORY/` when it's listed, and `PATH/**` when another program is given it."""
    if event == "open":
        mark_unless_routine(arguments[0], "")
    elif event in ("os.scandir", "os.listdir"):
        mark_unless_routine(arguments[0], "/")
    elif event == "subprocess.Popen":
        for previous, argument in pairwise(["", *arguments[1]]):
            if previous != "-m":  # `python -m zkdash` marks by itself what it uses
                mark_unless_routine(argument, "/**")


def mark_unless_routine(path: object, suffix: str) -> None:
    if not isinstance(path, str | os.PathLike):
        return
    try:
        absolute = os.path.abspath(os.fsdecode(path))  # noqa: PTH100 - as above
    except OSError:  # the working directory is gone
        return
    if not absolute.startswith(ROOT) or absolute.startswith(sys.prefix):
        return

    file = absolute.removeprefix(ROOT)
    reader = find_reader()
    is_routine = reader.startswith("zkdash/") and (file + suffix).startswith(LOADED_AT_START)
    if reader != "import" and not is_routine:
        mark(file + suffix)


def find_reader() -> str:
    """Return the innermost file of this repository on the stack, or "import" if Python is loading a module."""
    frame = sys._getframe(3)
    while frame.f_back is not None:
        file = frame.f_code.co_filename
        if file.startswith("<frozen importlib"):
            return "import"
        if file.startswith(ROOT) and not file.startswith(sys.prefix):
            return file.removeprefix(ROOT)
        frame = frame.f_back
    return ""
