"""Rows of the table of children, for all kinds of names."""

from __future__ import annotations

from dataclasses import replace

from kazoo.protocol.states import ZnodeStat
from markupsafe import escape

from zkdash.features.znodes.view import render_child_rows
from zkdash.znodes.children import preview_value
from zkdash.znodes.stat import summarise_znode

AT = 1_767_225_600_000
STAT = ZnodeStat(1, 1, AT, AT, 0, 3, 0, 0, 1234, 5, 1)
HOSTILE = "<b>\"'&\u202e"


def rows(name: str, stat: ZnodeStat | None) -> str:
    return str(render_child_rows("/clusters/p&q/znodes", [name], {name: summarise_znode(name, stat)}))


def test_names_of_children_are_escaped() -> None:
    drawn = rows(HOSTILE, STAT)
    assert "<b>" not in drawn
    assert "p&amp;q/znodes/%3Cb%3E%22%27%26%E2%80%AE" in drawn
    assert '&lt;b&gt;&#34;&#39;&amp;<span class="unseen">' in drawn


def test_child_row_shows_its_stat() -> None:
    drawn = rows("one", STAT)
    time = '<time datetime="2026-01-01T00:00:00.000Z" data-as="ago">2026-01-01 00:00:00 UTC</time></td>'
    assert drawn.count(time) == 2
    assert ",234</data> B</td>" in drawn
    assert "<td></td>" in drawn  # an ordinary znode has no type


def test_created_and_modified_times_are_shown_separately() -> None:
    drawn = rows("one", STAT._replace(mtime=AT + 60_000))
    assert drawn.index("00:01:00 UTC") < drawn.index("00:00:00 UTC")


def test_zookeepers_own_znodes_have_no_time() -> None:
    assert rows("zookeeper", STAT._replace(mtime=0, ctime=0)).count('<td class="table__number">–</td>') == 2


def test_type_of_a_child_is_shown_as_text_and_icon() -> None:
    drawn = rows("lock-0000000001", STAT._replace(ephemeralOwner=0x100))
    assert ">ephemeral, sequential</span></td>" in drawn
    assert 'class="mark mark--ephemeral" title="ephemeral"' in drawn


def test_a_url_in_a_name_is_decoded_and_its_link_isnt() -> None:
    """Dubbo uses encoded URLs as names of its providers."""
    drawn = rows("dubbo%3A%2F%2Fvm%3A18401%2FShop%24Stock%3Fapplication%3Dshop-stock%26timestamp%3D1797523225", STAT)
    assert ">dubbo://vm:18401/Shop$Stock?application=shop-stock&amp;timestamp=1797523225</a>" in drawn
    assert "/znodes/dubbo%253A%252F%252Fvm%253A18401" in drawn
    assert ">batch%20job</a>" in rows("batch%20job", STAT)


def test_unknown_values_are_shown_as_a_dash() -> None:
    assert rows("one", None).count('<td class="table__number">–</td>') == 4


def test_children_are_listed_in_the_given_order() -> None:
    names = ["b", "a", "c"]
    drawn = str(render_child_rows("/z", names, {name: summarise_znode(name, None) for name in names}))
    assert [drawn.index(f">{name}</a>") for name in names] == sorted(drawn.index(f">{name}</a>") for name in names)
    assert drawn.count("<tr>") == 3


def test_long_data_ends_with_an_ellipsis_and_long_texts_are_shown_in_full_when_hovered() -> None:
    start = preview_value(b'{\n  "hosts": "' + b"zk1.example, " * 9)
    assert start.startswith('{ "hosts": "zk1.example, ')
    assert (len(start), start[-1], preview_value(b"x" * 60)) == (60, "…", "x" * 60)
    assert preview_value(b"{" + b" " * 300 + b"}") == "{…"
    assert preview_value(b"caf\xe9") == ""
    name = "configuration-of-the-<checkout>"
    drawn = str(render_child_rows("/z", [name], {name: replace(summarise_znode(name, STAT), preview=start)}))
    assert f'data-whole="{escape(name)}">{escape(name)}</a>' in drawn
    assert f'data-whole="{escape(start)}">{escape(start)}</td>' in drawn
    assert "data-whole" not in rows("one", STAT)
