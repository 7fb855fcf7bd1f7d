"""The mark that stands for a secret in a znode's data."""

MARK = "••••••"
"""Replaces every secret. It's always the same, so that it doesn't reveal a secret's length."""
MARK_BYTES = MARK.encode()
