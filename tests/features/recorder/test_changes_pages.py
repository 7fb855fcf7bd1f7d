"""Lists of recorded changes: texts, permissions and live updates."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from html import unescape
from pathlib import Path
from unittest import mock

import pytest

from tests.support.builders.changes import NOW, change, record
from tests.support.builders.models import statuses_of
from tests.support.fakes.access import FakeAccess
from tests.support.servers.replay import tree
from tests.support.website.share_links import share
from tests.support.website.site import Site, config_of, message_with, running_site
from zkdash.access.permissions import OPERATOR_OF_ALL, Grant, Permissions, Person, Role
from zkdash.apps.application import ClusterApplications
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.features.recorder import queries
from zkdash.features.recorder.changes import Change, KnownZnode, Operation
from zkdash.features.recorder.pages import RECORDER, ChangesQuery, read_changes
from zkdash.web.core.visibility import Visible
from zkdash.znodes.mark import MARK


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path) as running:
        running.add(config_of("prod", record=("/",)))
        async with running.platform.store.begin() as connection:
            await queries.open_gap(connection, "prod", "/", 0)
            await queries.close_gaps(connection, "prod", "/", NOW - 50_000)
        yield running


@pytest.mark.main_way
async def test_a_change_is_shown_with_its_client_and_difference(site: Site) -> None:
    await record(site, change("/a", Operation.SEEN, b'{"n": 1}', NOW - 60_000))
    await record(site, change("/a", Operation.SET, b'{"n": 2}', version=3))
    text = await site.text("/clusters/prod/changes")
    assert all(part in text for part in ("10.0.0.7:4711", "0x7", "Version 3", " began at "))
    assert "<del>-   &#34;n&#34;: <mark>1</mark></del>" in text
    assert "set -v 3 /a &#39;{&#34;n&#34;: 1}&#39;" in text
    assert "Initial state" not in text
    assert "Initial state" in await site.text("/clusters/prod/changes?path=/a&only=1")
    assert "No changes match" in await site.text("/clusters/prod/changes?client=10.9")
    assert "is not a time like" in await site.text("/clusters/prod/changes?from=yesterday", 400)


async def test_charset_can_be_chosen_for_the_values_that_are_not_utf8(site):
    await record(site, change("/a", Operation.CREATE, "city=Zürich".encode(), NOW - 1))
    assert 'name="charset"' not in await site.text("/clusters/prod/changes")

    await record(site, change("/b", Operation.CREATE, "city=北京".encode("gbk")))
    assert "Some data isn't UTF-8." in await site.text("/clusters/prod/changes")
    text = await site.text("/clusters/prod/changes?charset=gb18030")
    assert "city=北京</ins>" in text
    assert "city=Zürich</ins>" in text
    assert "charset must be one of" in await site.text("/clusters/prod/changes?charset=ebcdic", 400)


async def test_shared_changes_name_a_client_only_if_they_are_filtered_by_it(site: Site) -> None:
    await record(site, change("/changed", Operation.CREATE, b""))
    html_by_client = {}
    for client in ("", "10.0.0.7", "10.9"):
        html_by_client[client] = await site.text(await share(site, f"/clusters/prod/changes?client={client}"))

    assert [client for client, html in html_by_client.items() if "/changed" in html] == ["", "10.0.0.7"]
    assert [client for client, html in html_by_client.items() if "10.0.0.7" in html] == ["10.0.0.7"]


async def test_preset_range_limits_the_changes_and_is_kept_by_links(site: Site) -> None:
    await record(site, change("/yesterday", Operation.CREATE, b"", now_ms() - 7_200_000))
    await record(site, change("/recent", Operation.CREATE, b"", now_ms()))

    page = await site.text("/clusters/prod/changes?range=1h&operation=create")
    assert ("/recent" in page, "/yesterday" in page) == (True, False)
    assert '<input type="hidden" name="range" value="1h">' in page
    assert "/yesterday" in await site.text("/clusters/prod/changes?range=24h")

    link = re.search(r'href="([^"]*)">View as JSON', page)
    assert link is not None
    assert [one["path"] for one in json.loads(await site.text(unescape(link[1])))["changes"]] == ["/recent"]


async def test_the_clients_that_write_most_are_named(site: Site) -> None:
    now = now_ms()
    await record(
        site,
        *(
            change(f"/locks/a/lock-{number}", Operation.CREATE, at=now, client="10.0.0.9:1", zxid=number)
            for number in range(4)
        ),
        change("/counter", Operation.SET, b"1", at=now, client="10.0.0.7:1", writes=700, zxid=9),
        change("/counter", Operation.SET, b"1", at=now, client="10.0.0.7:2", writes=800, zxid=10),
        change("/long-ago", Operation.SET, b"1", at=now - 600_000, client="10.0.0.8:1", writes=9000, zxid=11),
    )
    text = await site.text("/clusters/prod/changes")
    writers = text.partition('id="writers"')[2].partition("</details>")[0]
    assert '10.0.0.7</span>, <data value="1500">' in writers
    assert writers.index("/counter") < writers.index("10.0.0.9") < writers.index("/locks/a")
    assert "10.0.0.8" not in writers
    assert 'id="writers"' not in await site.text("/clusters/prod/changes?path=/counter")


async def test_clients_are_named_by_their_role_in_applications(site: Site) -> None:
    kafka = await statuses_of(tree("kafka-broker-down"), "kafka")
    site.platform.apps._get_state(site["prod"]).applications = ClusterApplications(tuple(kafka), at=1)
    site.find(RECORDER)._recording_by_cluster["prod"].recorders[0]._known_znodes = {
        "/kafka/brokers/ids/3": KnownZnode(owner=7)
    }
    await record(site, change("/a", Operation.SET, b"1"), change("/b", Operation.SET, b"1", session=8))
    await record(site, change("/kafka/controller", Operation.DELETE, session=9, owner=9))
    by = re.findall(r'class="change__who">\s*([^<]*?)\s*<a', await site.text("/clusters/prod/changes"))
    assert by == ["Kafka controller", "", "Kafka broker 3"]


async def test_unknown_clients_of_changes_are_marked(site: Site) -> None:
    await record(site, change("/a", Operation.SET, b"new", client="", session=None), change("/b", Operation.DELETE))
    text = await site.text("/clusters/prod/changes")
    assert all(part in text for part in ("Unknown client", "Previous value unknown", "Last value unknown"))


async def test_the_option_that_names_every_client_is_suggested_once_where_one_is_missing(site: Site) -> None:
    three = tuple((f"zk{number}.example", 2181) for number in (1, 2, 3))
    site.add(config_of("three", record=("/",), servers=three))
    await record(site, change("/a", Operation.CREATE, b"", cluster="three"))
    assert "observer = yes" not in await site.text("/clusters/three/changes")
    unknown = [change(path, Operation.CREATE, b"", client="", session=None) for path in ("/b", "/c")]
    await record(site, *(replace(one, cluster="three") for one in unknown))
    assert (await site.text("/clusters/three/changes")).count('data-copy="observer = yes"') == 1
    site.add(config_of("listens", record=("/",), servers=three, observer=()))
    await record(site, *unknown, *(replace(one, cluster="listens") for one in unknown))
    for name in ("listens", "prod"):  # prod is a single server, which an observer can't join
        text = await site.text(f"/clusters/{name}/changes")
        assert ("Unknown client" in text, ">Client</th>" in text, "observer = yes" in text) == (False, False, False)


async def test_details_of_a_change_are_folded_except_in_the_history_of_its_znode(site: Site) -> None:
    await record(site, change("/a", Operation.CREATE, b"1", NOW - 2000), change("/a", Operation.SET, b"2"))

    assert 'id="details-2">' in await site.text("/clusters/prod/changes")
    assert 'id="details-2" open>' in await site.text("/clusters/prod/changes?path=/a&only=1")


async def test_changes_of_access_lists_can_be_chosen(site: Site) -> None:
    await record(site, change("/a", Operation.SET, b"1"), change("/b", Operation.ACL, b"world:anyone:r", version=1))
    page = await site.text("/clusters/prod/changes?operation=acl")
    assert ('id="details-2"' in page, 'id="change-1"' in page) == (True, False)
    assert re.search(r'value="acl" checked><span>ACL<', page)
    found = json.loads(await site.text("/api/v1/clusters/prod/changes?operation=acl"))["changes"]
    assert [(one["path"], one["operation"]) for one in found] == [("/b", "acl")]


async def test_people_with_partial_access_see_changes_without_clients(site: Site) -> None:
    await record(site, change("/mine/a", Operation.CREATE, b"password=sesame"), change("/other", Operation.CREATE, b""))
    some = Permissions(frozenset({Grant("g", Role.VIEWER, users=("*",), paths=("/mine",))}))
    container = Visible(site.platform, some).clusters.get("prod")
    assert container is not None
    listed = await read_changes(site.find(RECORDER), container, ChangesQuery("prod"))
    assert [one.change.path for one in listed.changes] == ["/mine/a"]
    assert (listed.may_see_clients, listed.changes[0].change.client, listed.changes[0].change.session) == (
        False,
        "",
        None,
    )
    assert b"sesame" not in (listed.changes[0].change.value or b"")


async def test_hidden_changes_are_not_read_and_do_not_displace_visible_ones(site: Site) -> None:
    hidden = [change(path, Operation.SET, b"") for path in ("/other", "/mine/keys/a", "/mine2")]
    await record(site, change("/mine/keys2", Operation.SET, b""), *hidden, change("/mine", Operation.CHILDREN))
    grants = {Grant("g", Role.VIEWER, paths=("/mine",)), Grant("no", None, paths=("/mine/keys",))}
    cluster = Visible(site.platform, Permissions(frozenset(grants))).clusters.get("prod")
    recorder = site.find(RECORDER)

    with mock.patch.object(recorder, "find_changes", wraps=recorder.find_changes) as find_changes:
        listed = await read_changes(recorder, cluster, ChangesQuery("prod"), limit=1)

    assert ([row.change.path for row in listed.changes], listed.has_more) == (["/mine/keys2"], False)
    assert find_changes.call_count == 1


async def test_top_writer_has_at_least_the_counted_writes(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.features.recorder.service.TOP_WRITERS_MAX_CHANGES", 2)
    await record(site, change("/old", Operation.SET, b"", at=1))
    await record(site, *(change(path, Operation.SET, b"", at=now_ms()) for path in ("/a", "/b")))
    assert [writer.is_minimum for writer in await site.find(RECORDER).find_top_writers("prod")] == [False]

    await record(site, change("/c", Operation.SET, b"", at=now_ms()))
    assert "at least 2 writes" in await site.text("/clusters/prod/changes")


async def test_a_denied_subtree_looks_like_one_that_is_not_recorded(tmp_path: Path) -> None:
    no = Grant("no", None, users=("*",), paths=("/apps/zqdenied",))
    async with running_site(tmp_path) as site:
        site.add(config_of("prod", record=("/apps/zqdenied",)))
        async with site.platform.store.begin() as connection:
            await queries.open_gap(connection, "prod", "/apps/zqdenied", 0)
            await queries.close_gaps(connection, "prod", "/apps/zqdenied", NOW - 50_000)
        await record(site, change("/apps", Operation.CHILDREN, writes=7), change("/apps/zqdenied", Operation.SET, b"1"))
        assert "zqdenied" in await site.text("/clusters/prod/changes")
        site.platform.access = door = FakeAccess()
        door.person = Person(Permissions(OPERATOR_OF_ALL.grants | {no}))
        text = await site.text("/clusters/prod/changes")
        assert ("zqdenied" in text, "7 children" in text, "No changes" in text) == (False, False, True)
        for query in ("changes?path=/apps/{}&only=1", "restore?path=/apps/{}&at=" + format_iso_time(NOW)):
            denied, missing = [
                re.sub(rf"{name}|[\d:.]+Z|\d\d:\d\d:\d\d", "", await site.text(f"/clusters/prod/{query.format(name)}"))
                for name in ("zqdenied", "zqabsent")
            ]
            assert denied == missing


async def test_a_recorder_that_fails_is_named_wherever_its_changes_are_expected(
    site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    site.add(config_of("fails", record=("/config",)))
    recorder = site.find(RECORDER)._recording_by_cluster["fails"].recorders[0]
    recorder.problem = "zkdash has no permission to read /config."
    for _ in range(3):
        site.bus.PubSub.publish("Application.tick!")
    listed = await site.text("/clusters/fails/changes")
    assert ("no permission to read /config" in listed, "New ones appear here" in listed) == (True, False)
    found = json.loads(await site.text("/api/v1/clusters/fails/changes"))
    assert found["gaps"] == [{"path": "/config", "from": None, "to": None}]
    restored = await site.text("/clusters/fails/restore?path=/config/a&at=" + format_iso_time(NOW))
    assert ("no permission to read /config" in restored, "Add it to the record option" in restored) == (True, False)
    assert "no permission to read /config" in await site.text("/clusters/fails")
    assert 'zkdash_recorder_trouble{cluster="fails"} 1.0' in await site.text("/metrics")
    recorder.problem = ""
    site.bus.PubSub.publish("Application.tick!")
    assert [one.message for one in caplog.records if one.name == "zkdash.features.recorder.service"] == [
        "Not all znode changes are being recorded.",
        "Recording of znode changes resumed.",
    ]
    assert "no permission to read /config" not in await site.text("/clusters/fails")
    assert 'zkdash_recorder_trouble{cluster="fails"} 0.0' in await site.text("/metrics")


async def test_summary_of_a_lost_cluster_does_not_warn_about_its_recorder(tmp_path):
    async with running_site(tmp_path) as site:
        site.add(config_of("a", record=("/config",)))
        site["a"].connect()
        site["a"].drop()
        site["a"].time_out()
        site.find(RECORDER)._recording_by_cluster["a"].recorders[0].problem = "The watch is gone."

        assert "The watch is gone" not in await site.text("/clusters/a")
        assert "The watch is gone" in await site.text("/clusters/a/changes")


async def test_a_client_is_found_by_its_address_or_session(site: Site) -> None:
    high = 0xF000_0000_0000_0001
    await record(site, change("/a", Operation.CREATE, b""), change("/b", Operation.CREATE, b"", session=high))
    await record(site, change("/c", Operation.CREATE, b"", client="[fd00::1]:4711", session=8))

    async def found(client: str) -> list[str]:
        answer = json.loads(await site.text("/api/v1/clusters/prod/changes", params={"client": client}))
        return [one["path"] for one in answer["changes"]]

    assert await found("0x7") == ["/a"]
    assert await found(f"0x{high:X}") == ["/b"]
    assert await found("10.0.0.7:") == ["/b", "/a"]
    assert await found("[fd00::1]:") == ["/c"]
    for unknown in ("Kafka", "300028ef9d20000", "0x"):
        page = await site.text("/clusters/prod/changes", 400, params={"client": unknown})
        assert "or a session ID, such" in page


async def test_a_path_that_is_not_recorded_is_named(site: Site) -> None:
    site.add(config_of("some", record=("/config/app",)))
    for path, is_recorded in (("/", True), ("/config", True), ("/config/app/a", True), ("/jobs", False)):
        page = await site.text(f"/clusters/some/changes?path={path}")
        assert ("Recording is off for this path" in page, "No changes" in page) == (not is_recorded, is_recorded), path


async def test_recording_that_is_off_has_one_line_and_no_filters(site: Site) -> None:
    site.add(config_of("off"))
    for query, line in (("", "record = /"), ("?path=/a,b&only=1", "record = `/a,b`")):
        page = await site.text(f"/clusters/off/changes{query}")
        assert f'data-copy="{line}"' in page
        assert ("Filter by path" in page, "View as JSON" in page, "who changes" in page) == (False, False, False)


async def test_an_open_page_shows_new_changes(site: Site) -> None:
    async with await site.listen("/clusters/prod/changes") as socket:
        await record(site, change("/fresh", Operation.CREATE, b"1"))
        site.bus.PubSub.publish("Znodes.recorded!", "prod")
        await message_with(socket, "/fresh")


@pytest.mark.gate
async def test_pruned_changes_move_the_start_of_the_list(site: Site) -> None:
    day = 86_400_000
    await record(site, change("/a", Operation.SEEN, b"1", NOW - 99 * day))
    await record(site, change("/a", Operation.SET, b"2", NOW - 98 * day), change("/a", Operation.SET, b"3", NOW - 5000))
    await site.find(RECORDER).apply_retention()
    found = await site.find(RECORDER).find_changes("prod", path="/a")
    assert [one.value for one in found] == [b"3", b"2"]
    site.platform.config = replace(site.platform.config, store=replace(site.platform.config.store, record_bytes=300))
    await site.find(RECORDER).apply_retention()
    assert [one.value for one in await site.find(RECORDER).find_changes("prod", path="/a")] == [b"3"]
    assert "Nothing was recorded before" in await site.find(RECORDER).explain_unknown_state("prod", "/", NOW - 6000)
    assert await site.find(RECORDER).explain_unknown_state("prod", "/", NOW) == ""
    await site.find(RECORDER).apply_retention()


async def test_a_parent_whose_children_were_counted_keeps_its_last_state(site: Site) -> None:
    await record(site, change("/a", Operation.CREATE, b"1", NOW - 9000))
    await record(site, change("/a", Operation.CHILDREN, at=NOW - 8000, since=NOW - 8500, writes=200))
    assert [(one.path, one.value) for one in await site.find(RECORDER).read_subtree_at("prod", "/a", NOW)] == [
        ("/a", b"1")
    ]
    async with site.platform.store.begin() as connection:
        assert await queries.prune_changes(connection, NOW, 100) == 1  # removes the record of the number of children
        assert [row["path"] for row in await queries.find_existing_znodes(connection, "prod", "/a")] == ["/a"]


@pytest.mark.gate
async def test_past_with_only_counted_children_is_marked_incomplete(site: Site) -> None:
    await record(site, *(change(path, Operation.CREATE, b"1", NOW - 9000) for path in ("/a", "/a/b")))
    await record(site, change("/a", Operation.CHILDREN, at=NOW - 7000, since=NOW - 8000, writes=200))

    async def incomplete(ago: int, path: str = "/a") -> bool:
        warning = "Some children of /a may be missing"
        page = await site.text(f"/clusters/prod/restore?path={path}&at={format_iso_time(NOW - ago)}")
        text = await site.text(
            f"/api/v1/clusters/prod/export?path={path}&at={format_iso_time(NOW - ago)}",
            404 if path == "/a/unknown" else 200,
        )
        assert (warning in page) == ('"children_of":["/a"]' in text or warning in text)
        return warning in page

    assert [await incomplete(ago) for ago in (8500, 7500, 6500)] == [False, True, False]
    assert await incomplete(7500, "/a/unknown")
    assert not await incomplete(7500, "/a/b")
    # Without a start time, the counted children may still exist.
    await record(site, change("/a", Operation.CHILDREN, at=NOW - 6000, writes=200))
    assert [await incomplete(ago) for ago in (6500, 5500, 500)] == [False, True, True]
    async with site.platform.store.begin() as connection:
        assert await queries.prune_changes(connection, NOW, 100) == 1
    assert await incomplete(500)
    await record(site, change("/a", Operation.DELETE, at=NOW - 400))
    assert [await incomplete(ago) for ago in (500, 300)] == [True, False]


async def test_past_and_current_subtrees_are_compared(site: Site) -> None:
    await record(
        site, change("/a", Operation.CREATE, b"1", NOW - 9000), change("/b", Operation.CREATE, b"", NOW - 9000)
    )
    await record(site, change("/a", Operation.DELETE, at=NOW))
    then = await site.text("/clusters/prod/restore?path=/&at=" + format_iso_time(NOW - 1))
    assert "change.create(&#39;/a&#39;, b&#39;1&#39;, ACL)" in then
    assert f'value="{format_iso_time(NOW - 1)[:-1]}"' in then
    assert "No differences" in await site.text("/clusters/prod/restore?path=/&at=" + format_iso_time(NOW + 1))


async def test_masked_data_that_was_written_since_may_be_different(site: Site) -> None:
    masked = b"user=app\npassword=" + MARK.encode()
    await record(site, change("/a", Operation.CREATE, masked, NOW - 9000, zxid=1))
    await record(site, change("/b", Operation.CREATE, masked, NOW - 9000, zxid=2))
    asked = "/clusters/prod/restore?path=/&at=" + format_iso_time(NOW - 1)
    assert "The znodes and their data are the same as at that time" in await site.text(asked)
    await record(site, change("/a", Operation.SET, masked, zxid=3, version=1))
    page = await site.text(asked)
    assert ("No visible differences" in page, "are the same as at that time" in page) == (True, False)
    assert "1 znode with masked data was written since then, so the data may have changed" in page
    history = await site.text("/clusters/prod/changes?path=/a&only=1&operation=set")
    assert "Masked values may have" in history
    assert "Data diff" not in history


async def test_masked_data_can_be_compared_but_not_restored(site: Site) -> None:
    for path, value, verb in (("/a", b"x", "Restore"), ("/b", f"password={MARK}".encode(), "Compare with")):
        await record(site, change(path, Operation.CREATE, value, NOW - 2000), change(path, Operation.SET, b"y"))
        assert f">{verb} previous data<" in await site.text(f"/clusters/prod/changes?path={path}")


async def test_recursive_deletion_links_to_the_subtree_before_it(site: Site) -> None:
    names = ["/t/a", "/t/a/b", "/t/a/c", "/t/a/c/d"]
    await record(site, *(change(name, Operation.CREATE, b"1", NOW - 30_000) for name in names))
    await record(site, change("/t/a/old", Operation.DELETE, at=NOW - 20_000, session=8))
    await record(site, change("/t/a/lock", Operation.CREATE, b"", NOW - 2500, owner=5))
    deleted = [change(name, Operation.DELETE, at=NOW - 1000 * before) for before, name in enumerate(names)]
    await record(site, *reversed(deleted))
    listed = await site.text("/clusters/prod/changes?path=/t/a&only=1")
    link = re.search(r'href="([^"]*)"[^>]*>Restore previous data', listed)
    assert link is not None
    page = await site.text(unescape(link[1]))
    assert "Restore 4 znodes" in page
    assert "1 znode in this subtree was deleted shortly before" in page  # the one that was deleted separately


async def test_a_time_shortly_after_deletions_is_pointed_out(site: Site) -> None:
    await record(site, *(change(name, Operation.CREATE, b"1", NOW - 30_000) for name in ("/t", "/t/a", "/t/b")))
    await record(site, change("/t/a", Operation.DELETE, at=NOW - 3000), change("/t/b", Operation.DELETE, at=NOW - 2000))
    page = await site.text("/clusters/prod/restore?path=/t&at=" + format_iso_time(NOW))
    assert "2 znodes in this subtree were deleted shortly before this time" in page
    link = re.search(r'href="([^"]*)"[^>]*>Compare with the state before the deletion', page)
    assert link is not None
    page = await site.text(unescape(link[1]))
    assert "Restore 2 znodes" in page
    assert "shortly before" not in page
    exported = await site.text("/api/v1/clusters/prod/export?path=/t&before=" + format_iso_time(NOW - 2000))
    assert ("/t/a" in exported, "/t/b" in exported) == (True, True)


async def test_unrelated_deletions_are_not_grouped(site: Site) -> None:
    names = itertools.count()

    async def deletion(*before: Change) -> tuple[int, int] | None:
        path = f"/{next(names)}"
        moved = [replace(one, path=f"{path}/{number}") for number, one in enumerate(before)]
        await record(site, *moved, change(path, Operation.DELETE, at=NOW))
        found = await site.find(RECORDER).find_last_deletion("prod", path, NOW)
        return None if found is None else (found.znode_count, NOW - found.last_intact_at)

    child = change("/", Operation.DELETE, at=NOW - 5000)
    assert await deletion(child) == (2, 5001)
    assert await deletion(replace(child, session=None)) == (2, 5001)
    assert await deletion(replace(child, session=8)) == (1, 1)
    assert await deletion(replace(child, owner=7)) == (1, 1)
    assert await deletion(replace(child, at=NOW - 61_000)) == (1, 1)
    written = change("/", Operation.SET, b"1", NOW - 4000)
    assert await deletion(child, written) == (2, 5001)
    assert await deletion(replace(child, at=NOW - 11_000), written) == (1, 1)
    assert await deletion(child, change("/", Operation.CREATE, b"", NOW - 4000)) == (1, 1)
    assert await deletion(replace(child, at=NOW - 59_000), child) == (3, 59_001)
    assert await site.find(RECORDER).find_last_deletion("prod", "/elsewhere", NOW) is None


async def test_clients_of_shared_servers_are_hidden_from_people_who_see_only_one_cluster(site: Site) -> None:
    await record(site, change("/a", Operation.CREATE, b"x", version=0))
    site.platform.access = door = FakeAccess()
    door.person = Person(Permissions(frozenset({Grant("one", Role.VIEWER, users=("*",), clusters=("prod",))})), "ada")
    assert "10.0.0.7" in await site.text("/clusters/prod/changes")
    site.platform.clusters.paths = ["prod", "other"]
    text = await site.text("/clusters/prod/changes") + await site.text("/api/v1/clusters/prod/changes")
    assert "/a" in text
    assert "10.0.0.7" not in text
