"""What `python -m tests.release.record` saves for the next release."""

from __future__ import annotations

import json
import lzma
from pathlib import Path

import pytest
from sqlalchemy import select

from tests.release.record import RELEASES, SYSTEM_CA_FILE, upgrade, values_of, versions
from zkdash.replicas.replica import replica_from_row
from zkdash.store import Store, schema


@pytest.mark.gate
async def test_recorded_replicas_can_be_read_and_one_of_them_holds_the_lease(tmp_path: Path) -> None:
    path = tmp_path / "zkdash.sqlite"
    newest = RELEASES / versions()[-1] / "store.sqlite.xz"
    path.write_bytes(lzma.decompress(newest.read_bytes()))
    await upgrade(path)

    store = Store(f"sqlite:///{path}")
    await store.open()
    try:
        async with store.connect() as connection:
            rows = (await connection.execute(schema.replicas.select())).mappings().all()
            holder = await connection.scalar(select(schema.leases.c.holder))
    finally:
        await store.close()

    by_id = {row["id"]: replica_from_row(row) for row in rows}
    assert by_id[holder].watched_clusters == {"edge", "ens"}


def test_recorded_values_do_not_name_this_machines_authorities(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "own.pem").touch()
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "own.pem"))
    (tmp_path / "zkdash.conf").write_text("[store]\nurl = postgresql://db/x?sslmode=verify-full&sslrootcert=system\n")
    case = {"files": ["zkdash.conf"], "environ": {"HOME": "/home/ada"}, "clusters": [], "k": {}}
    (tmp_path / "case.json").write_text(json.dumps(case))

    (url,) = (line for line in values_of(tmp_path, tmp_path) if line.startswith("store url = "))

    assert url.endswith(Path(SYSTEM_CA_FILE).name)
