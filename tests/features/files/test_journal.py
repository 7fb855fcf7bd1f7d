"""The transactions that pages list: page by page, and without what ACLs hide."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.support.builders.made_up_log import MadeUpLog
from zkdash.access.permissions import OPERATOR_OF_ALL, ZnodePermissions
from zkdash.common.progress import no_progress
from zkdash.features.files.acls import AclCheck
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.journal import Journal
from zkdash.features.files.messages import Filters, ListTransactions, TransactionPage
from zkdash.features.files.znodes import OPEN_ACL, AclEntry

PRIVATE_ACL = (AclEntry(31, "ip", "10.0.0.1"),)


def open_journal(log: MadeUpLog, folder: Path, *, ignores_acls: bool = False) -> Journal:
    acl_check = AclCheck(frozenset({("world", "anyone")}), ignores_acls=ignores_acls)
    return Journal(find_server_files(log.write_to(folder)), acl_check, no_progress)


def read_page(journal: Journal, root: str = "/", **filters: object) -> TransactionPage:
    permissions = ZnodePermissions(OPERATOR_OF_ALL, "prod")
    request = ListTransactions(filters=Filters(**filters), root=root, permissions=permissions, sees_sessions=True)
    return journal.list_transactions(request)


def list_paths(page: TransactionPage) -> list[str]:
    return [change.path for row in page.rows for change in row.changes]


@pytest.mark.gate
def test_pages_have_every_transaction_once(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/counter")
    for number in range(620):
        log.set("/counter", b"%d" % number)
    journal = open_journal(log, tmp_path)

    for filters in ({}, {"path": "/counter", "only": True}):
        page = read_page(journal, **filters)
        zxids = [row.zxid for row in page.rows]
        while page.older_than is not None:
            page = read_page(journal, before=page.older_than, **filters)
            zxids += [row.zxid for row in page.rows]
        assert zxids == list(range(log.zxid, 0, -1))
    assert sum(sum(period.bars) for period in page.periods) == log.zxid


def test_paths_are_relative_to_the_path_of_the_cluster(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/kafka/brokers")
    log.create("/kafka-other/brokers")
    journal = open_journal(log, tmp_path)

    assert list_paths(read_page(journal, root="/kafka")) == ["/brokers", "/"]
    assert list_paths(read_page(journal, root="/kafka", path="/brokers", only=True)) == ["/brokers"]


def test_deletion_begins_with_the_first_leaf_that_the_same_session_deleted(tmp_path: Path) -> None:
    log = MadeUpLog()
    for name in ("early", "a", "b"):
        log.create(f"/tree/{name}")
    log.delete("/tree/early")
    log.time += 60_000
    first_zxid = log.delete("/tree/a")
    log.session += 1
    log.create("/meanwhile")
    log.session -= 1
    last_zxid = log.delete("/tree")

    deletion = read_page(open_journal(log, tmp_path), path="/tree", only=True).deletion
    assert (deletion.first.zxid, deletion.last.zxid) == (first_zxid, last_zxid)


def test_names_below_a_znode_that_was_ever_private_are_hidden(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/private", acl=PRIVATE_ACL)
    log.create("/private/name")
    log.delete("/private/name")
    log.set_acl("/private", OPEN_ACL)

    assert list_paths(read_page(open_journal(log, tmp_path))) == ["/private", "/private"]
    assert "/private/name" in list_paths(read_page(open_journal(log, tmp_path, ignores_acls=True)))


def test_transactions_are_hidden_where_the_acls_are_not_known(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/public")
    log.lose(log.create("/private", acl=PRIVATE_ACL))
    log.create("/private/name")

    journal = open_journal(log, tmp_path)
    assert list_paths(read_page(journal)) == ["/public"]
    assert not journal.acl_history.is_always_known
    assert list_paths(read_page(open_journal(log, tmp_path, ignores_acls=True))) == ["/private/name", "/public"]


def test_page_says_when_the_files_have_changed(tmp_path: Path) -> None:
    log = MadeUpLog()
    log.create("/a")
    journal = open_journal(log, tmp_path)
    assert not read_page(journal).have_files_changed

    os.utime(tmp_path / "version-2", (0, 0))
    assert read_page(journal).have_files_changed
