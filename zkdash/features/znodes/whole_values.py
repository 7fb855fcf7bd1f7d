"""The values of a znode's children for readers of a share link, who can't open the children."""

from __future__ import annotations

from collections.abc import Mapping

from zkdash.znodes.stat import ZnodeSummary

MAX_VALUE_BYTES = 16 * 1024
MAX_PAGE_BYTES = 256 * 1024


def decode_whole_values(summaries: Mapping[str, ZnodeSummary]) -> dict[str, str]:
    """Return the values that are text by name. One that exceeds a limit ends with a line that says so."""
    value_by_name = {name: summary.text_value for name, summary in summaries.items() if summary.text_value}
    text_by_name = {}
    remaining_bytes = MAX_PAGE_BYTES
    # The shortest come first, and leave what they don't need to the longer ones.
    for index, name in enumerate(sorted(value_by_name, key=lambda name: len(value_by_name[name]))):
        value = value_by_name[name]
        shown = value[: min(MAX_VALUE_BYTES, remaining_bytes // (len(value_by_name) - index))]
        remaining_bytes -= len(shown)

        text_by_name[name] = shown.decode(errors="backslashreplace")
        if len(shown) < len(value):
            text_by_name[name] += f"\n… (the first {len(shown):,} of {len(value):,} bytes)"
    return text_by_name
