"""Compare paths of znodes."""

from __future__ import annotations

from collections.abc import Iterable


def is_within(path: str, root: str) -> bool:
    """Return whether a path is `root` or below it."""
    return root == "/" or path == root or path.startswith(f"{root}/")


def keep_outermost(paths: Iterable[str]) -> tuple[str, ...]:
    """Return the paths that aren't below another one of them, sorted."""
    distinct = set(paths)
    return tuple(path for path in sorted(distinct) if not any(is_within(path, root) for root in distinct - {path}))


def to_relative_path(path: str, root: str) -> str | None:
    """Return a path as seen from `root`, which is "/" there; None if it's outside."""
    if root == "/":
        return path
    if not is_within(path, root):
        return None
    return path.removeprefix(root) or "/"
