"""What people who know zkCli.sh type to read a znode leads to the right command."""

from __future__ import annotations

import pytest

from zkdash.cli import export, program


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        ("ls /shop", "to print znodes, run: zkdash export prod:/brokers prod=zk1:2181"),
        ("export eu /no/such/file", "a znode's path follows its cluster"),
        ("export zk1:2181,zk2:2181/shop", "zkdash export prod:/shop prod=zk1:2181,zk2:2181"),
        ("export eu=zk1:2181", "zkdash export eu:/ eu=zk1:2181"),
        ("export eu/shop eu=zk1", "zkdash export eu:/shop"),
        ("export /shop eu=zk1", "zkdash export NAME:/shop"),
        ("export us:/shop eu=zk1", "cluster us not found (configured: eu)"),
    ],
)
def test_error_shows_how_to_name_a_subtree(arguments: str, advice: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(arguments.split()) != 0
    assert advice in capsys.readouterr().err


@pytest.mark.parametrize(
    ("output", "file_format", "advice"),
    [
        ("a.zip", "json", "zip"),
        ("a.YML", "json", "yaml"),
        ("a.txt", "json", ""),
        ("-", "zip", ""),
        ("a.zip", "zip", ""),
    ],
)
def test_name_of_another_format_is_warned_of(output, file_format, advice, capsys):
    export._warn_of_misleading_name(output, file_format)
    assert capsys.readouterr().err.partition("use --format ")[2].strip() == advice
