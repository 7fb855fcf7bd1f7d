"""Znodes with very many children."""

from __future__ import annotations

from tests.conftest import Tree
from tests.support.deadlines import patience_s


def wide(tree: Tree, number: int, value: bytes = b"") -> None:
    """Very many children."""
    requests = []
    for start in range(0, number, 500):
        request = tree.client.transaction()
        for index in range(start, min(start + 500, number)):
            request.create(f"{tree.root}/doc-{index:06}", value)
        requests.append(request.commit_async())
    for request in requests:
        request.get(timeout=patience_s())
