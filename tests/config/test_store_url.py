"""The URL of a PostgreSQL database, as hosters hand it out."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.support.builders.config import Configured
from tests.support.services.stores import PostgreSQL
from tests.support.until import until
from zkdash.cli.check import describe
from zkdash.demo import free_port
from zkdash.store import Store, to_asyncpg_arguments
from zkdash.store.notices import NoticeChannel

PASSWORD = "p@ss/w:rd?1#%"


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    "options",
    [
        "",
        "?sslmode=prefer",
        "?sslmode=prefer&channel_binding=prefer&connect_timeout=10&application_name=shop",
        "?sslmode=disable&options=-c%20search_path%3Dpublic&target_session_attrs=any",
    ],
)
async def test_store_opens_with_the_url_of_a_hoster(
    configured: Configured, postgresql: PostgreSQL, options: str
) -> None:
    address = urlsplit(postgresql.new_database())
    postgresql.psql(f"DO $$ BEGIN CREATE ROLE shop SUPERUSER LOGIN PASSWORD '{PASSWORD}'; "
                    "EXCEPTION WHEN duplicate_object THEN END $$")  # fmt: skip
    url = f"postgres://shop:{PASSWORD}@127.0.0.1:{address.port}{address.path}{options}"
    config = configured(f'[store]\nurl = "{url}"  # the main one\n')
    assert f"Store: postgresql://(hidden)@127.0.0.1:{address.port}{address.path}\n" in describe(config)
    store = Store(config.store.url)
    try:
        await store.open()
        assert store.where.count("@") == 0
        assert "ss/w" not in store.where
    finally:
        await store.close()


@pytest.mark.slow
@pytest.mark.parametrize(
    "options",
    [
        "command_timeout=60&timeout=30&prepared_statement_cache_size=0",
        "host=127.0.0.1&port={port}&database={database}&ssl=disable",
        "host=127.0.0.1:{closed_port}&host=127.0.0.1:{port}&target_session_attrs=read-write",
        "host=127.0.0.1,127.0.0.1&port={closed_port},{port}",
        "krbsrvname=postgres&gsslib=gssapi&service=none&servicefile=none&passfile=none",
        "dsn=postgresql://?sslmode=disable",
        "sslmode=disable&options=-c%20search_path%3Dpublic&command_timeout=60&port={port}&host=127.0.0.1",
    ],
)
async def test_store_and_notices_work_with_options_of_the_driver(
    configured: Configured, postgresql: PostgreSQL, options: str
) -> None:
    address = postgresql.new_database()
    query = options.format(port=postgresql.port, closed_port=free_port(), database=address.rpartition("/")[2])
    url = configured(f"[store]\nurl = {address}?{query}\n").store.url
    store = Store(url)
    notices: list[str] = []
    channel = NoticeChannel(Store(url), notices.append)

    try:
        await store.open()
        await channel.open()
        await channel.send("hello")
        await until(lambda: notices == ["hello"])
    finally:
        await channel.close()
        await store.close()


def test_options_may_contain_an_at_sign(configured: Configured) -> None:
    url = configured("[store]\nurl = postgresql://db/x?user=ada@corp&passfile=/pgpass\n").store.url
    assert to_asyncpg_arguments(url) == {"host": "db", "database": "x", "user": "ada@corp", "passfile": "/pgpass"}


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("?sslmode=on", "sslmode is one of disable, allow, prefer, require, verify-ca, verify-full"),
        ("?sslmode=verify-full&sslrootcert=none.pem", "the file in sslrootcert doesn't exist"),
        ("?poolsize=5", "there is no option poolsize"),
    ],
)
def test_unknown_options_of_the_url_are_named(configured: Configured, options: str, said: str) -> None:
    line = configured.error(f"[store]\nurl = postgresql://ada:hunter2@db/x{options}\n")
    assert said in line
    assert "hunter2" not in line


def test_servers_are_verified_with_the_certificates_of_the_system(configured: Configured) -> None:
    url = configured("[store]\nurl = postgresql://a:b@db/x?sslmode=verify-full\n").store.url
    assert "sslrootcert" in url


def test_authorities_that_the_driver_finds_are_not_replaced(configured: Configured, tmp_path: Path) -> None:
    text = "[store]\nurl = postgresql://a:b@db/x?sslmode=verify-full\n"
    own_file = configured.file("", ".postgresql/root.crt")

    assert "sslrootcert" not in configured(text, {"PGSSLROOTCERT": str(own_file)}).store.url
    assert "sslrootcert" not in configured(text, {"HOME": str(tmp_path)}).store.url
