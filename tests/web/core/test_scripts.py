"""What can't be bundled is refused. tests/browser/test_bundles.py runs bundles."""

from __future__ import annotations

import pytest

from zkdash.web.core.scripts import bundle_modules


@pytest.mark.parametrize(
    ("source", "error"),
    [
        ('import "./none.js";', "js/none.js doesn't exist"),
        ('import { one, two } from "./b.js";', "js/b.js doesn't export two"),
        ('import "./c.js";', "circular import: js/a.js -> js/c.js -> js/a.js"),
        ('import * as b from "./b.js";', "can't be bundled"),
        ('import { one as two } from "./b.js";', "can't be bundled"),
        ("export let changing = 1;", "can't be bundled"),
        ("export default 1;", "can't be bundled"),
    ],
)
def test_module_that_would_fail_in_a_bundle_is_refused(source: str, error: str) -> None:
    with pytest.raises(ValueError, match=error):
        bundle_modules({"js/a.js": source, "js/b.js": "export const one = 1;", "js/c.js": 'import "./a.js";'})


def test_line_endings_do_not_change_a_bundle() -> None:
    sources = {"js/a.js": 'import { one } from "./b.js";\n', "js/b.js": "export const one = 1;\n"}
    with_crlf = {path: source.replace("\n", "\r\n") for path, source in sources.items()}
    assert bundle_modules(with_crlf) == bundle_modules(sources)
