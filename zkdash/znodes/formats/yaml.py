"""YAML, recognised by its structure, without creating objects."""

from __future__ import annotations

import itertools
import re

from zkdash.znodes.formats import LIMITS, Confidence, Content, Format, Guess
from zkdash.znodes.formats.text import TEXT, cut_sample

STRUCTURE = re.compile(r"^[ \t]*(?:- |[^\s#:{}\[\],&*!|>'\"%@`=][^:=\n]*:(?:\s|$)|\"[^\"\n]*\":\s)", re.MULTILINE)
MIN_LINES = 2


def guess_yaml(content: Content) -> Guess | None:
    """Recognise text of several lines whose beginning is a valid YAML mapping or list."""
    text = content.likely_text
    if text is None or len(text) > LIMITS.text_chars or text.count("\n", 0, LIMITS.sample_chars) < MIN_LINES - 1:
        return None
    beginning = cut_sample(text, LIMITS.sample_chars)
    has_document_marker = beginning.lstrip("\ufeff").startswith(("---\n", "--- ", "%YAML"))
    structured_lines = list(itertools.islice(STRUCTURE.finditer(beginning), MIN_LINES))
    if not has_document_marker and len(structured_lines) < MIN_LINES:
        return None
    return Guess(Confidence.LIKELY, verbatim=True) if _parses_as_collection(beginning) else None


def _parses_as_collection(text: str) -> bool:
    import yaml  # slow to import, and rarely needed

    depth = collection_count = 0
    try:
        for event_count, event in enumerate(yaml.parse(text, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader))):
            if isinstance(event, yaml.CollectionStartEvent):
                depth += 1
                collection_count += 1
            elif isinstance(event, yaml.CollectionEndEvent):
                depth -= 1
            elif isinstance(event, yaml.ScalarEvent) and depth == 0:
                return False
            if depth > LIMITS.depth or event_count > LIMITS.yaml_events:
                break
    except yaml.YAMLError, ValueError, RecursionError:
        return False
    return collection_count > 0 and depth <= LIMITS.depth


YAML = Format("yaml", "YAML", "YAML", guess_yaml, TEXT.show)
