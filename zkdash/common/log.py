"""Loggers that accept asab's `struct_data`, with type hints."""

from __future__ import annotations

import logging
import math
import os
import time
from collections.abc import Callable, Mapping
from typing import Protocol, TextIO, cast

import asab.log

from zkdash.common.invisible import escape_invisible

NOTICE: int = asab.log.LOG_NOTICE
"""The log level for messages that operators should see although nothing is wrong."""

WARNING_MIN_INTERVAL_S = 60.0


class Logger(Protocol):
    """The part of asab's logger that zkdash uses."""

    def log(self, level: int, msg: str, *, struct_data: Mapping[str, object] | None = None) -> None: ...

    def info(self, msg: str, *, struct_data: Mapping[str, object] | None = None) -> None: ...

    def warning(self, msg: str, *, struct_data: Mapping[str, object] | None = None, exc_info: bool = False) -> None: ...

    def error(self, msg: str, *, struct_data: Mapping[str, object] | None = None, exc_info: bool = False) -> None: ...

    def exception(self, msg: str, *, struct_data: Mapping[str, object] | None = None) -> None: ...


def get_logger(name: str) -> Logger:
    """Return the logger of a module. It escapes control characters in `struct_data`, which may come from anybody."""
    logger = logging.getLogger(name)
    logger.addFilter(_escape_struct_data)
    return cast(Logger, logger)


def _escape_struct_data(record: logging.LogRecord) -> bool:
    struct_data: Mapping[str, object] = getattr(record, "_struct_data", None) or {}
    escaped = {}
    for key, value in struct_data.items():
        text = str(value)
        escaped[key] = value if text.isprintable() else escape_invisible(text)
    record.__dict__["_struct_data"] = escaped or None
    return True


def color_only_terminals(handler: logging.StreamHandler[TextIO] | None) -> None:
    """Remove the colors of asab's console log if it goes to a file or a pipe, or if $NO_COLOR is set."""
    if handler is not None and isinstance(handler.formatter, asab.log.StructuredDataFormatter):
        handler.formatter.UseColor = handler.stream.isatty() and not os.environ.get("NO_COLOR")


class RepeatedWarning:
    """A warning that may occur thousands of times. It's logged immediately, then at most once a minute with a count."""

    def __init__(
        self, logger: Logger, message: str, clock: Callable[[], float] = time.monotonic, *, with_traceback: bool = False
    ) -> None:
        self._with_traceback = with_traceback
        self._logger = logger
        self._message = message
        self._clock = clock
        self._next_log_at = -math.inf
        self._occurrences = 0

    def __call__(self, **struct_data: object) -> None:
        self._occurrences += 1
        now = self._clock()
        if now >= self._next_log_at:
            self._logger.warning(
                self._message, struct_data={**struct_data, "times": self._occurrences}, exc_info=self._with_traceback
            )
            self._next_log_at = now + WARNING_MIN_INTERVAL_S
            self._occurrences = 0
