"""The password file of a PostgreSQL store is read for each new connection."""

from __future__ import annotations

import pytest
from sqlalchemy import text

from tests.support.services.stores import USER
from zkdash.config import load
from zkdash.store import Store, StoreUnavailable


@pytest.mark.postgresql
@pytest.mark.parametrize("unfinished", ["", "*:*:*", "*:*:*:*:sec"])
async def test_rotated_password_needs_no_restart(postgresql, tmp_path, unfinished):
    role = database = postgresql.new_database().rpartition("/")[2]
    postgresql.psql(f"CREATE ROLE {role} LOGIN PASSWORD 'first' IN ROLE {USER}")
    passfile = tmp_path / "pgpass"
    passfile.touch(mode=0o600)
    passfile.write_text("*:*:*:*:first\n")
    url = f"postgresql://{role}@127.0.0.1:{postgresql.port}/{database}?passfile={passfile}"
    store = Store(load([], {"HOME": str(tmp_path)}, store_url=url).store.url)

    async def query():
        async with store.begin() as connection:
            return await connection.scalar(text("SELECT current_user"))

    await store.open()
    try:
        assert await query() == role
        postgresql.psql(f"ALTER ROLE {role} PASSWORD 'second'")
        passfile.write_text(unfinished)
        assert await query() == role

        end_connections = (
            "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = current_database()"
        )
        postgresql.psql(end_connections, database)
        for _ in range(2):  # the first one may only notice that its connection is closed
            with pytest.raises(StoreUnavailable):
                await query()

        passfile.write_text("*:*:*:*:second\n")
        assert await query() == role
    finally:
        await store.close()
        postgresql.drop(database)
