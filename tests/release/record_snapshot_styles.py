"""Record the stylesheets of the versions whose snapshots have none: python -m tests.release.record_snapshot_styles"""

from __future__ import annotations

import json
import lzma
import re
import subprocess

from zkdash.features.sharing.snapshot_styles import (
    AFTER_LAST_RELEASE,
    CLASS_SELECTOR,
    COMMENT,
    RELEASED_STYLES_FILE,
)

COMMITS = {
    "0.1.0": "52605da",
    "1.0.0": "01b47849",
    "1.1.0": "a28e63dd",
    "1.2.0": "8620e8c6",
    AFTER_LAST_RELEASE: "ceedbfc8",
}
NEVER_SHARED = re.compile(r"pages/(files|gallery|manual|old-snapshots|sign-in|wall)\.css")


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], capture_output=True, text=True, check=True).stdout


def read_styles(commit: str) -> dict[str, object]:
    paths = git("ls-tree", "-r", "--name-only", commit, "static/css").split()
    paths.sort(key=lambda path: path.count("/"))  # those of single pages came after all.css
    sheets = [git("show", f"{commit}:{path}") for path in paths if not NEVER_SHARED.search(path)]
    css = COMMENT.sub("", "".join(sheets))

    markup = git("grep", "-h", "class=", commit, "--", "templates", "zkdash")
    classes = {name for names in re.findall(r'class="([^"{]*)', markup) for name in names.split()}
    return {"css": css, "classes": sorted(classes | set(CLASS_SELECTOR.findall(css)))}


if __name__ == "__main__":
    styles = {version: read_styles(commit) for version, commit in COMMITS.items()}
    RELEASED_STYLES_FILE.write_bytes(lzma.compress(json.dumps(styles).encode(), preset=lzma.PRESET_EXTREME | 4))
