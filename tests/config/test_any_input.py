"""Reading a configuration raises only ConfigError, whatever the input."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from tests.support.builders.config import ENVIRON, load_here
from zkdash.config import Config
from zkdash.config.ini import ConfigError, ConfigProblem
from zkdash.config.sections import SECTIONS

OPTIONS = [option for section in SECTIONS.values() for option in section.options]
LINES = st.lists(
    st.one_of(
        st.sampled_from(
            [f"[{name.replace('NAME', 'x')}]" for name in SECTIONS]
            + ["[", "]", "[]", "  [web]", "[web] x", "[zookeeper:]", "[DEFAULT]", "\ufeff[web]", "\x1c", "\r", "  more"]
        ),
        st.builds(
            "{}{}{}".format,
            st.sampled_from([option.key for option in OPTIONS] + ["", " ", "x", "include"]),
            st.sampled_from(["=", ":", " = ", "", " "]),
            st.one_of(
                st.text(max_size=30),
                st.text(alphabet="$${}:/.,@[]#;%\\ \n\t0123456789azNAME-_*?", max_size=30),
                st.sampled_from(
                    [option.default for option in OPTIONS] + ["yes", "zookeeper://h/a", "http://h", "1e999"]
                ),
            ),
        ),
        st.text(max_size=20),
    ),
    max_size=12,
)


def outcome(path: Path, *arguments: str, servers: str | None = None) -> Config | tuple[ConfigProblem, ...]:
    """Return the result or the errors of load. Other exceptions are raised."""
    try:
        environ = ENVIRON | {"ASAB_ZOOKEEPER_SERVERS": (servers or "").replace("\0", "")}
        return load_here([path], environ, arguments, listen=servers, store_url=servers)
    except ConfigError as error:
        return error.errors


def is_fine_or_said_plainly(found: Config | tuple[ConfigProblem, ...]) -> bool:
    return isinstance(found, Config) or (len(found) > 0 and all(str(one).isprintable() for one in found))


@pytest.mark.gate
@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(lines=LINES, arguments=st.lists(st.text(max_size=12), max_size=2), servers=st.none() | st.text(max_size=8))
def test_any_text_is_loaded_or_raises_config_error(
    tmp_path: Path, lines: list[str], arguments: list[str], servers: str | None
) -> None:
    path = tmp_path / "zkdash.conf"
    path.write_bytes("\n".join(lines).encode("utf-8", "surrogatepass"))
    assert is_fine_or_said_plainly(outcome(path, *arguments, servers=servers))


@pytest.mark.gate
@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(junk=st.binary(max_size=300))
def test_any_bytes_are_loaded_or_raise_config_error(tmp_path: Path, junk: bytes) -> None:
    path = tmp_path / "zkdash.conf"
    path.write_bytes(junk)
    assert is_fine_or_said_plainly(outcome(path))
