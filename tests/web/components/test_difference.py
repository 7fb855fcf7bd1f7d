"""The one diff, for both kinds of lines."""

import re

from zkdash.web.core.rendering import environment
from zkdash.znodes.diff import compare_texts, compare_values


def render_changed_lines(lines: object) -> list[str]:
    template = environment().from_string(
        '{% from "components/difference.html" import difference_of %}{{ difference_of(lines, "Data diff") }}'
    )
    return re.findall(r"<(?:ins|del)>.*", template.render(lines=lines))


def test_unified_diffs_and_changed_lines_are_signed_and_escaped_alike() -> None:
    unified = compare_values(b"same\nold", b"same\nnew <b>")
    assert unified is not None

    expected = ["<del>- old</del>", "<ins>+ new &lt;b&gt;</ins>"]
    assert render_changed_lines(unified.lines) == expected
    assert render_changed_lines(compare_texts("same\nold", "same\nnew <b>").lines) == expected
