"""Each configuration block of the guides does something and takes nothing away, alone and piled up.

No expectation is written for a block: a configuration becomes a set of facts, each with the section that causes it.
"""

from __future__ import annotations

import collections
import configparser
import io
import re
import secrets
import subprocess
import textwrap
from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.effects import Effect

ROOT = Path(__file__).parents[2]
FURTHER_CLUSTERS = """
[zookeeper:prod]
tags = env=prod, team=payments
[zookeeper:dev]
servers = zk5
tags = env=dev
[zookeeper:test]
servers = zk6
tags = env=test
"""
HASH = "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$aGFzaGhhc2hoYXNoaGFzaA"
INTENDED_LOSSES = {"role = none": "bob reads /secrets of prod", "znodes = off": "gets warning znodes of"}
"""A line in a block, and the facts that it's meant to end."""


def list_blocks(page):
    return [textwrap.dedent(text) for text in re.findall(r"(?ms)^ *```ini\n(.*?)^ *```", page.read_text())]


def merge(*texts):
    """As a reader adds lines: a later option replaces an earlier one."""
    parser, merged = configparser.RawConfigParser(), io.StringIO()
    for text in texts:
        parser.read_string(text)
    parser.write(merged)
    return merged.getvalue()


BLOCKS = [(page.stem, block) for page in sorted(ROOT.glob("docs/guides/*.md")) for block in list_blocks(page)]
QUICK_START = merge(*list_blocks(ROOT / "docs/get-started.md"), FURTHER_CLUSTERS)
SIGN_IN = next(block for block in list_blocks(ROOT / "docs/reference/sign-in.md") if "users_file" in block)
BLOCKS.append(("sign-in", SIGN_IN))
SIGNED_IN = merge(QUICK_START, SIGN_IN)


@pytest.fixture(scope="module")
def configured(tmp_path_factory):
    """A directory with the files that the guides name."""
    configured = Configured(tmp_path_factory.mktemp("guides"))
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=zkdash "
        "-addext subjectAltName=DNS:zkdash.example.com -keyout zkdash.key -out zkdash.crt"
    )
    subprocess.run(command.split(), cwd=configured.folder, check=True, capture_output=True)
    configured.file(f"ada:{HASH}\nbob:{HASH}:payments\n", "users").chmod(0o600)
    for name in ("client_secret", "support.secret"):
        configured.file(secrets.token_hex(32), name).chmod(0o600)
    return configured


@pytest.fixture(scope="module")
def find_faults(configured):
    facts_by_text = {}

    def list_facts(text):
        if text not in facts_by_text:
            config = configured(text.replace("/backup/prod/zk1", str(configured.folder)), {"ZONE": "a"})
            facts_by_text[text] = Effect(config).list_facts(), config.warnings
        return facts_by_text[text]

    def find_faults(before, block):
        renamed = before.replace("[zookeeper:prod]", "[zookeeper:orders]") if "former_name" in block else before
        (old_facts, _), (new_facts, warnings) = list_facts(before), list_facts(merge(renamed, block))
        sections = re.findall(r"(?m)^\[((?:alert|rule|grant|silence|view|status):.+)\]", block)
        intended = [loss for line, loss in INTENDED_LOSSES.items() if line in block]
        return [
            *warnings,
            *(f"[{section}] has no effect" for section in sections if section not in dict(new_facts)),
            *(f"lost: {fact}" for _, fact in sorted(old_facts - new_facts) if not any(map(fact.count, intended))),
        ]

    return find_faults


@pytest.mark.parametrize(("page", "block"), BLOCKS, ids=[f"{page} {block.split()[0]}" for page, block in BLOCKS])
def test_block_does_something_and_takes_nothing_away(find_faults, page, block):
    assert find_faults(QUICK_START if block == SIGN_IN else SIGNED_IN, block) == [], page


def test_blocks_take_nothing_from_each_other(find_faults):
    pile = SIGNED_IN
    for page, block in BLOCKS:
        is_alternative = "former_name" in block or "sign_in" in block
        if not is_alternative:
            assert find_faults(pile, block) == [], page
            pile = merge(pile, block)


@pytest.mark.parametrize(
    ("block", "fault"),
    [
        ("[rules:dev]\noutstanding_requests = 200 / off", "lost: team gets critical outstanding-requests of dev"),
        ("[rule:orders]\npath = /orders\nseverity = warning", "[rule:orders] has no effect"),
        ("[masking]\nfields = !*", "lost: masks password"),
        ("[grant:everybody]\nusers = ada", "lost: bob reads /app of prod"),
        ("[grant:no]\nusers = *\nrole = none\nclusters = prod-*", "[grant:no] has no effect"),
    ],
)
def test_wrong_block_is_noticed(find_faults, block, fault):
    assert fault in find_faults(SIGNED_IN, block)


@pytest.mark.parametrize("name", ["zkdash.conf", "sample.conf", "zkdash.docker.conf", "proxy/zkdash.conf"])
def test_included_file_has_no_warning(configured, name):
    (configured.folder / "conf.d").mkdir(exist_ok=True)
    text = (ROOT / "etc" / name).read_text().replace("/etc/zkdash", str(configured.folder))
    assert configured(text, {"PUBLIC_URL": ""}).warnings == ()


def test_demo_has_no_warning(configured):
    configured.file("", "search-backup/log.1")
    filled_in = {
        "listen": "127.0.0.1:2180",
        "folder": configured.folder,
        "clusters": "[zookeeper:search]\nservers = zk1\ntags = env=prod",
        "hook": "http://127.0.0.1:2181/hook",
        "teams": "",
    }
    template = (ROOT / "zkdash/demo/zkdash.conf").read_text()
    assert configured(template.format_map(collections.defaultdict(lambda: 10, filled_in))).warnings == ()
