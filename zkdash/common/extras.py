"""Say how to install an extra. The name zkdash isn't on PyPI, so the command names the packages that it adds."""

from __future__ import annotations

import shlex
import sys
from importlib.util import find_spec
from pathlib import Path

REQUIREMENT_BY_EXTRA = {"dns": "dnspython>=2.7", "kerberos": "kerberos>=1.3.1", "mcp": "mcp>=2.3"}
"""As in pyproject.toml."""


def format_install_command(extra: str) -> str:
    """Return the command that adds an extra to this installation, with the tool that has made it."""
    requirement = shlex.quote(REQUIREMENT_BY_EXTRA[extra])
    python = shlex.quote(sys.executable)
    environment = Path(sys.prefix)
    if (environment / "pipx_metadata.json").exists():
        return f"pipx inject zkdash {requirement}"
    if find_spec("pip") is not None:
        return f"{python} -m pip install {requirement}"
    if _was_made_by_uv(environment):
        return f"uv pip install --python {python} {requirement}"
    return f"{python} -m ensurepip && {python} -m pip install {requirement}"


def _was_made_by_uv(environment: Path) -> bool:
    try:
        lines = (environment / "pyvenv.cfg").read_text(errors="replace").splitlines()
    except OSError:
        return False
    return any(line.startswith("uv =") for line in lines)
