"""Names in the logs stay hidden if an ACL would have kept them from zkdash."""

from __future__ import annotations

from pathlib import Path

from tests.support.builders.made_up_log import MadeUpLog, write_with_snapshots
from zkdash.common.progress import no_progress
from zkdash.features.files.acl_history import AclHistory
from zkdash.features.files.acls import READ, AclCheck
from zkdash.features.files.archive import Archive
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.znodes import AclEntry


def test_acl_from_before_the_logs_hides_names(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/private", acl=(AclEntry(READ, "sasl", "ada"),))
    log.create("/public")
    (write_with_snapshots(log, tmp_path, 2) / "log.1").unlink()
    log.create("/private/plan")
    log.lose(1)
    archive = Archive(find_server_files(log.write_to(tmp_path)))

    history = AclHistory(archive, AclCheck(frozenset({("world", "anyone")}), ignores_acls=False), no_progress)

    assert history.hides_name("/private/plan", "/")
    assert not history.hides_name("/private", "/")
    assert not history.hides_name("/public/plan", "/")
    assert (history.is_known_at(2), history.is_known_at(3)) == (False, True)
