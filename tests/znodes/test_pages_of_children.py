"""Pages of children have no duplicates or omissions while children are added and deleted."""

from hypothesis import given
from hypothesis import strategies as st

from zkdash.znodes.pages import ListingCache, Version, find_page_after, sort_naturally

TWENTY = tuple(f"n{number:02}" for number in range(20))
V1 = Version(pzxid=1, cversion=1)
V2 = Version(pzxid=2, cversion=2)


@given(st.sets(st.text(min_size=1)), st.integers(1, 7), st.text(max_size=1))
def test_pages_contain_all_matching_names_in_order(names: set[str], limit: int, prefix: str) -> None:
    ordered = sorted(names)
    matching = [name for name in ordered if name.startswith(prefix)]
    seen: list[str] = []
    after: str | None = ""
    while after is not None:
        page = find_page_after(ordered, after, limit, prefix)
        assert page.start == len(seen)
        assert (page.matching, page.total) == (len(matching), len(ordered))
        assert len(page.names) <= limit
        seen += page.names
        after = page.next
    assert seen == matching


@given(st.sets(st.text(min_size=1), min_size=1), st.integers(1, 5))
def test_previous_links_return_the_same_pages(names: set[str], limit: int) -> None:
    ordered = sorted(names)
    first = find_page_after(ordered, "", limit)
    assert first.previous is None
    page, back = first, []
    while page.next is not None:
        back.append(page.names)
        page = find_page_after(ordered, page.next, limit)
    while page.previous is not None:
        page = find_page_after(ordered, page.previous, limit)
        assert page.names == back.pop()
    assert back == []


def test_page_after_a_deleted_name_starts_at_its_position() -> None:
    page = find_page_after(TWENTY, after="n04x", limit=3)
    assert page.names == ("n05", "n06", "n07")


def test_page_after_the_last_name_is_empty_with_a_previous_link() -> None:
    page = find_page_after(TWENTY, after="z", limit=5)
    assert (page.names, page.next, page.previous) == ((), None, "n14")


def test_a_node_without_children_has_one_empty_page() -> None:
    page = find_page_after((), limit=5)
    assert (page.names, page.total, page.next, page.previous) == ((), 0, None, None)


def test_cached_list_is_valid_until_the_znode_changes() -> None:
    cache = ListingCache()
    cache.put("a", V1, TWENTY)
    assert cache.get("a", V1) == TWENTY
    assert cache.get("a", V2) is None
    assert cache.get("b", V1) is None


def test_cached_list_expires() -> None:
    now = 0.0
    cache = ListingCache(ttl_s=60, clock=lambda: now)
    cache.put("a", V1, TWENTY)
    now = 59.9
    assert "a" in cache
    now = 60.0
    assert "a" not in cache
    assert len(cache) == 0


def test_oldest_list_is_evicted_when_the_cache_is_full() -> None:
    cache = ListingCache(max_names=50)
    for key in ("a", "b", "c"):
        cache.put(key, V1, TWENTY)
    assert ("a" in cache, "b" in cache, "c" in cache) == (False, True, True)
    assert len(cache) == 40


def test_very_long_list_is_not_cached() -> None:
    cache = ListingCache(max_names=19)
    cache.put("a", V1, TWENTY)
    assert len(cache) == 0


def test_replaced_list_is_counted_once_in_the_cache() -> None:
    cache = ListingCache()
    cache.put("a", V1, TWENTY)
    cache.put("a", V2, TWENTY[:5])
    assert len(cache) == 5


def test_sequential_znodes_on_one_page_are_sorted_by_number() -> None:
    locks = ("a1__lock__0000000003", "b7__lock__0000000001", "c4__lock__0000000002")
    assert find_page_after(locks).names == (locks[1], locks[2], locks[0])
    assert find_page_after(locks, limit=2).names == locks[:2]
    assert find_page_after(("a-0000000002", "b")).names == ("a-0000000002", "b")


@given(st.sets(st.text("a012", min_size=1, max_size=4)), st.integers(1, 5))
def test_pages_in_natural_order_leave_out_no_name(names: set[str], limit: int) -> None:
    ordered = sort_naturally(sorted(names))
    seen: list[str] = []
    after: str | None = ""
    while after is not None:
        page = find_page_after(ordered, after, limit)
        seen += page.names
        after = page.next
    assert seen == list(ordered)
    assert set(seen) == names
