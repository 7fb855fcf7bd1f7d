"""Long hosts and paths in sentences are shortened without losing information."""

from __future__ import annotations

import re
from html import unescape

import pytest
from markupsafe import Markup

from zkdash.web.core.formatting import mark_numbers, render_sentence

HOST = "zookeeper-0.zookeeper-headless.production-eu-central-1.svc.cluster.example.com:2181"
PATH = "/apps/shop/production-eu-central-1/configuration/of/all/services/feature-flags"


def test_only_hosts_and_paths_in_a_sentence_are_shortened() -> None:
    words = f"Degraded: 1,234 of 2,000 answer; down: {HOST}, {HOST}. Look at {PATH}: it's 99.5 % full."
    markup = render_sentence(words)
    assert re.findall('data-whole="([^"]*)"', markup) == [HOST, HOST, PATH]
    assert unescape(re.sub("<[^>]*>", "", markup)) == words
    assert '<data value="1234">1,234</data>' in markup


def test_ipv6_address_is_shortened_with_its_port() -> None:
    address = "[2001:db8:0:1111:2222:3333:4444:5555]:2181"
    assert f'data-whole="{address}"' in render_sentence(f"{address}: connection refused")


def test_host_without_a_port_is_shortened() -> None:
    host = HOST.removesuffix(":2181")
    assert re.findall('data-whole="([^"]*)"', render_sentence(f"1 of 3 serving; silent: {host}, zk2.example")) == [host]


def test_paths_in_sentences_are_escaped() -> None:
    markup = render_sentence(f"{PATH}/a&b'c doesn't exist")
    assert f'data-whole="{PATH}/a&amp;b&#39;c"' in markup


@pytest.mark.parametrize("words", ["3 of 3 serving, leader zk2, 1 more may fail", "3 of 5 & more", "a<b>" * 20])
def test_sentence_without_long_names_is_unchanged(words: str) -> None:
    assert render_sentence(words) == mark_numbers(words)


def test_text_in_tags_is_not_shortened() -> None:
    link = Markup('<a href="{}">there, at the other end of the world</a>').format(PATH)
    assert render_sentence(link) == link
