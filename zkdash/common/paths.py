"""Compare paths of znodes."""

from __future__ import annotations


def is_within(path: str, root: str) -> bool:
    """Return whether a path is `root` or below it."""
    return root == "/" or path == root or path.startswith(f"{root}/")


def to_relative_path(path: str, root: str) -> str | None:
    """Return a path as seen from `root`, which is "/" there; None if it's outside."""
    if root == "/":
        return path
    if not is_within(path, root):
        return None
    return path.removeprefix(root) or "/"
