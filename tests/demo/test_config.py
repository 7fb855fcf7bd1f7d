"""The demo's configuration."""

from __future__ import annotations

from configparser import ConfigParser
from contextlib import ExitStack

import pytest

from zkdash.demo.run import LABELS, Demo


@pytest.mark.parametrize("small", [False, True])
def test_demo_asks_no_server_that_it_did_not_start(small: bool) -> None:
    with ExitStack() as stack:
        clusters = Demo(stack, small=small).clusters
        for name, label in LABELS.items():
            config = ConfigParser(interpolation=None)
            config.read_string(clusters[name].to_section(name, label))
            assert config[f"zookeeper:{name}"]["admin"] == "off"  # the default is port 8080 of this machine
