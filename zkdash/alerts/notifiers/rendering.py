"""Render webhooks' templates. `zkdash.common.worker` runs this with limits."""

from __future__ import annotations

from typing import NamedTuple

import jinja2
from jinja2.sandbox import ImmutableSandboxedEnvironment

_MAX_ERROR_LENGTH = 300
_MAX_RESULT_LENGTH = 262_144


class Rendered(NamedTuple):
    """A rendered text, or the reason why the template can't be rendered."""

    text: str = ""
    error: str = ""


def render_in_sandbox(template: str, values: dict[str, object]) -> Rendered:
    """Render a template in a sandbox."""
    environment = ImmutableSandboxedEnvironment(undefined=jinja2.StrictUndefined, keep_trailing_newline=True)
    pieces = []
    length = 0
    try:
        for piece in environment.from_string(template).generate(values):
            pieces.append(piece)
            length += len(piece)
            if length > _MAX_RESULT_LENGTH:
                return Rendered(error=f"its result has more than {_MAX_RESULT_LENGTH} characters")
    except jinja2.TemplateError as error:
        return Rendered(error=error.message or type(error).__name__)
    except MemoryError:
        return Rendered(error="it uses too much memory")
    except RecursionError:
        return Rendered(error="it is nested too deeply")
    except Exception as error:  # an expression in a template may raise anything
        return Rendered(error=f"{type(error).__name__}: {error}"[:_MAX_ERROR_LENGTH])
    return Rendered("".join(pieces))
