"""A random sample of the small faults that mutmut can put into the core."""

from __future__ import annotations

import ast
import itertools
import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import libcst
from mutmut.mutation.file_mutation import Mutation, create_mutations

CORE = {
    "states": ["zookeeper/states.py"],
    "container": ["zookeeper/container.py"],
    "watches": ["zookeeper/watches.py"],
    "status": ["status/*.py"],
    "event log": ["timeline/service.py", "timeline/transitions.py"],
    "planner": ["alerts/planner.py"],
    "sender": ["alerts/sender.py"],
    "permissions": ["access/permissions.py"],
    "sharing": ["access/sharing.py", "features/sharing/entrance.py", "features/sharing/service.py"],
    "tree": ["features/znodes/tree.py", "features/znodes/watched.py"],
}


@dataclass
class Mutant:
    number: int
    area: str
    file: str
    line: int
    code: str
    """The whole file, with the fault."""


def draw_sample(seed: int, size: int) -> list[Mutant]:
    """Return equally many mutants of each area. A larger sample begins with the smaller one."""
    turns = zip(*(shuffle_mutations(area, seed) for area in CORE), strict=False)
    drawn = itertools.islice(itertools.chain.from_iterable(turns), size)

    mutants = []
    for number, (area, file, module, mutation) in enumerate(drawn):
        code = module.deep_replace(mutation.original_node, mutation.mutated_node).code
        mutants.append(Mutant(number, area, str(file), mutation.source_span.start_line, code))
    return mutants


def shuffle_mutations(area: str, seed: int) -> list[tuple[str, Path, libcst.Module, Mutation]]:
    """Return all mutations inside the functions of an area, in a random order."""
    found = []
    for file in list_files(area):
        module, mutations, *_ = create_mutations(str(file), file.read_text())
        for mutation in mutations:
            if isinstance(mutation.contained_by_top_level_function, libcst.FunctionDef):
                found.append((area, file, module, mutation))
    random.Random(f"{seed} {area}").shuffle(found)
    return found


def list_files(area: str) -> Iterator[Path]:
    for pattern in CORE[area]:
        files = sorted(Path("zkdash").glob(pattern))
        assert files, f"zkdash/{pattern} is gone: correct CORE in {__file__}"
        yield from files


def add_probes(code: str, mutants: Sequence[Mutant]) -> str:
    """Return unmutated code that notes in `probes.REACHED` which of these mutants it would have run."""
    module = ast.parse(code)
    places = [(mutant, *find_statement(module, mutant.line)) for mutant in mutants]
    for mutant, block, statement in places:
        probe = ast.parse(f"__import__('tests.mutants.probes', fromlist=['REACHED']).REACHED[{mutant.number}] = 1")
        block.insert(block.index(statement), probe.body[0])
    return ast.unparse(module)


def find_statement(module: ast.Module, line: int) -> tuple[list[ast.stmt], ast.stmt]:
    """Return the innermost statement that contains a line, with its block. For a signature, it's the first one."""
    blocks = [getattr(node, name, None) for node in ast.walk(module) for name in ("body", "orelse", "finalbody")]
    statements = [(block, statement) for block in blocks if isinstance(block, list) for statement in block]
    block, statement = [pair for pair in statements if pair[1].lineno <= line <= pair[1].end_lineno][-1]
    if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef):
        return statement.body, statement.body[1 if ast.get_docstring(statement) and statement.body[1:] else 0]
    return block, statement
