"""Znodes: browsing, search, comparison and usage."""
