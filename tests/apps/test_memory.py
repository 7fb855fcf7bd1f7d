"""The life cycle is stored: it survives failover, and goes on while the database is away."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import patch

import pytest

from tests.apps.test_lifecycle import A_WHILE, MISSING, run
from tests.support.fakes.broken_store import away
from tests.support.services.application_desk import ApplicationDesk, application_desk
from tests.support.services.plugins import installed_plugin
from tests.support.until import until
from zkdash.apps.memory import ApplicationKey
from zkdash.apps.standing import Phase
from zkdash.apps.topics import DISMISSALS_CHANGED
from zkdash.common.clock import now_ms
from zkdash.common.plugins import APPLICATIONS
from zkdash.store import applications as queries
from zkdash.store.errors import StoreUnavailable

PLUGIN = Path(__file__).parents[1] / "data" / "simple_plugin"


async def test_replica_that_takes_over_knows_what_the_other_has_seen(tmp_path: Path, store_url: str) -> None:
    async with application_desk(tmp_path, store_url, is_active=False) as standby:
        async with application_desk(tmp_path, store_url) as active:
            for service in ("billing", "parser", "test"):
                run(active, service, 1)
            await active.watch()
            run(active, "test")
            await active.watch()
            await active.forget("test")

        run(standby, "parser", 1)
        await standby.watch()
        await standby.memory.become_active(was_standby=True)
        await standby.watch(A_WHILE)
        assert standby.problems == ["billing has no instance."]

        await standby.memory.undo_dismissal(
            ApplicationKey("prod", "asab", "/asab"), standby.status.forgotten[0].problem.id
        )
        await standby.restart()
        await standby.watch()
        assert standby.problems == ["billing has no instance.", "test has no instance."]


async def test_active_replica_closes_the_alert_of_what_was_retired_on_another(tmp_path: Path, postgresql) -> None:
    url = postgresql.new_database()
    async with application_desk(tmp_path, url) as active, application_desk(tmp_path, url, is_active=False) as standby:
        run(standby, "billing", 1)
        await standby.watch()
        active.configure(applications=(("asab", "/asab"),))
        with patch("zkdash.apps.reading.now_ms", lambda: active.now):
            await active.watch(A_WHILE)
        assert active.firing == {MISSING}

        await standby.retire()
        active.bus.publish(DISMISSALS_CHANGED)  # as the relay does
        await until(lambda: active.history_of(MISSING) == ["warning", "unwatched"])


async def test_standby_saves_no_history(tmp_path: Path) -> None:
    async with application_desk(tmp_path, is_active=False) as standby:
        run(standby, "billing", 1)
        await standby.watch()
        await standby.memory.stop()
        assert await standby.store.read(queries.find_histories) == []


async def test_members_are_missed_while_the_database_is_away_and_saved_afterwards(
    desk: ApplicationDesk, caplog
) -> None:
    with away(desk.store):
        run(desk, "billing", 1)
        await desk.watch()
        run(desk, "billing")
        await desk.watch(A_WHILE)
        assert desk.firing == {MISSING}
        with pytest.raises(StoreUnavailable):
            await desk.retire()
        await until(lambda: "can't save the state of applications" in caplog.text)

    await desk.restart()
    await desk.watch()
    assert desk.problems == ["billing has no instance."]


async def test_only_what_is_no_longer_read_is_deleted(tmp_path: Path, store_url: str) -> None:
    async with application_desk(tmp_path, store_url) as desk:
        desk.now = 10**12
        run(desk, "billing", 1)
        await desk.watch()
        await desk.retire()
        await desk.memory.stop()

        for before, row_count in ((now_ms() - 60_000, 1), (now_ms() + 60_000, 0)):
            await desk.store.write(queries.prune, before, 100)
            assert len(await desk.store.read(queries.find_histories)) == row_count
            assert len(await desk.store.read(queries.find_dismissals)) == row_count


async def test_plugin_without_member_groups_has_the_life_cycle(desk: ApplicationDesk, tmp_path: Path) -> None:
    (tmp_path / "own_plugin.toml").write_text((PLUGIN / "shop.toml").read_text())
    with installed_plugin(tmp_path, APPLICATIONS, "own_plugin = own_plugin", (PLUGIN / "shop.py").read_text()):
        desk.put("/shop/tills")
        desk.put("/shop/manager")
        await desk.watch(A_WHILE)
        assert (desk.status.phase, desk.firing) == (Phase.INACTIVE, set())

        desk.put("/shop/manager", b"ada")
        desk.put("/shop/tills/north", b"{}", is_ephemeral=True)
        desk.put("/shop/tills/south", b"{}", is_ephemeral=True)
        await desk.watch()
        assert desk.status.phase is Phase.OK

        desk.delete("/north")
        await desk.restart()
        await desk.watch(A_WHILE)
        assert (desk.problems, desk.history_of(MISSING)) == (["1 of 2 members is missing: till north."], ["warning"])
