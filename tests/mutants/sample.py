"""A random sample of small faults: dropped conditions, and the mutations of mutmut."""

from __future__ import annotations

import ast
import itertools
import random
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from tests.changes.probes import find_functions


@dataclass(frozen=True)
class Condition:
    """An operand of `and` or `or`, or a filter of a comprehension. `probes.note` explains the last two fields."""

    text: str
    span: tuple[int, int, int, int]
    neutral: bool
    is_last: bool


@dataclass(frozen=True)
class Mutant:
    file: str
    line: int
    function: str
    """The function or method with the fault, as in `Sender.start`."""
    code: str
    """The whole file, with the fault."""
    dropped: Condition | None = None
    """None for a mutation of mutmut."""


def draw_sample(lines_by_file: Mapping[str, set[int]], seed: int, size: int, *, only_conditions: bool) -> list[Mutant]:
    """Return both kinds in turn, for as long as there are both. A larger sample begins with the smaller one."""
    conditions = []
    for file, lines in lines_by_file.items():
        conditions += drop_conditions(file, Path(file).read_text(), lines)
    random.Random(seed).shuffle(conditions)

    mutations = () if only_conditions else draw_mutations(lines_by_file, seed)
    in_turn = itertools.chain.from_iterable(itertools.zip_longest(conditions, mutations))
    return list(itertools.islice(filter(None, in_turn), size))


def drop_conditions(file: str, code: str, lines: set[int]) -> Iterator[Mutant]:
    """Yield a mutant for each condition in a function that touches the lines."""
    for name, function in find_functions(ast.parse(code).body):
        for condition, replaced, replacement in list_conditions(function):
            first_line, _, last_line, _ = condition.span
            if not lines.isdisjoint(range(first_line, last_line + 1)):
                yield Mutant(file, first_line, name, replace_node(code, replaced, replacement), condition)


def list_conditions(node: ast.AST) -> Iterator[tuple[Condition, ast.expr, str]]:
    """Yield each condition, with the expression to replace in order to drop it, and the replacement."""
    match node:
        case ast.JoinedStr():  # a replacement may not fit into an f-string
            return
        case ast.BoolOp():
            neutral = isinstance(node.op, ast.And)
            for operand in node.values:
                condition = Condition(ast.unparse(operand), get_span(operand), neutral, operand is node.values[-1])
                others = [other for other in node.values if other is not operand]
                yield condition, node, f"({ast.unparse(ast.BoolOp(node.op, others))})"
        case ast.comprehension():
            for test in node.ifs:
                yield Condition(ast.unparse(test), get_span(test), neutral=True, is_last=False), test, "True"
    for child in ast.iter_child_nodes(node):
        yield from list_conditions(child)


def get_span(node: ast.expr) -> tuple[int, int, int, int]:
    return node.lineno, node.col_offset, node.end_lineno, node.end_col_offset


def replace_node(code: str, node: ast.expr, replacement: str) -> str:
    lines = code.encode().splitlines(keepends=True)  # columns count bytes
    before = b"".join(lines[: node.lineno - 1]) + lines[node.lineno - 1][: node.col_offset]
    after = lines[node.end_lineno - 1][node.end_col_offset :] + b"".join(lines[node.end_lineno :])
    return before.decode() + replacement + after.decode()


def draw_mutations(lines_by_file: Mapping[str, set[int]], seed: int) -> Iterator[Mutant]:
    """Yield one mutation of each line, in a random order. mutmut is slow, so it only parses files that are drawn."""
    from mutmut.mutation.file_mutation import create_mutations  # only `make mutants` installs it

    @cache
    def parse(file: str) -> tuple:
        code = Path(file).read_text()
        module, mutations, *_ = create_mutations(file, code, covered_lines=lines_by_file[file])
        return module, mutations, list(find_functions(ast.parse(code).body))

    chance = random.Random(seed)
    places = [(file, line) for file, lines in lines_by_file.items() for line in sorted(lines)]
    chance.shuffle(places)
    for file, line in places:
        module, mutations, functions = parse(file)
        in_line = [mutation for mutation in mutations if mutation.source_span.start_line == line]
        names = [name for name, function in functions if function.lineno <= line <= function.end_lineno]
        if in_line and names:
            mutation = chance.choice(in_line)
            yield Mutant(file, line, names[0], module.deep_replace(mutation.original_node, mutation.mutated_node).code)


def add_probes(code: str, conditions_by_number: Mapping[int, Condition]) -> str:
    """Return unmutated code that passes each of these conditions through `probes.note`."""
    numbers_by_span = {condition.span: number for number, condition in conditions_by_number.items()}

    class Prober(ast.NodeTransformer):
        def visit(self, node: ast.AST) -> ast.AST:
            if not isinstance(node, ast.JoinedStr):
                self.generic_visit(node)
            number = numbers_by_span.get(get_span(node)) if isinstance(node, ast.expr) else None
            if number is None:
                return node
            condition = conditions_by_number[number]
            arguments = f"{number}, neutral={condition.neutral}, is_last={condition.is_last}"
            call = ast.parse(f"__import__('tests.mutants.probes', fromlist=['note']).note({arguments})").body[0].value
            call.args.append(node)
            return call

    return ast.unparse(Prober().visit(ast.parse(code)))
