"""Which servers still refuse zkdash's commands, and what may be said about them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from tests.support.fakes.ensembles import HEALTHY, serving
from zkdash.common.checks import CheckResult, Outcome
from zkdash.ensemble.facts import ServerConfig
from zkdash.ensemble.refusals import do_all_refuse_mntr, find_refusals, find_refusals_in_report
from zkdash.ensemble.samples import Server
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.web.core.rendering import environment
from zkdash.znodes.holders import MissingAnswer, ServersReport
from zkdash.zookeeper.admin import ADMIN_SERVER, Command, CommandFailure, FailureReason
from zkdash.zookeeper.admin.whitelist import advise_on_whitelist

SERVERS = ("zk1:2181", "zk2:2181", "zk3:2181")
LINE = "4lw.commands.whitelist=srvr,ruok,mntr,conf,cons,dump"


def status_of(*kinds: str) -> EnsembleStatus:
    """Each server is "stock", "open", "admin" (stock with AdminServer), "slow", or "down" after it was stock."""
    samples, refusals, configs = {}, {}, {}
    for name, kind in zip(SERVERS, kinds, strict=True):
        metrics = {"watch_count": 1.0} if kind in ("open", "admin") else {"znode_count": 5.0}
        samples[name] = replace(serving(name), metrics=metrics, ok=kind != "down")
        if kind != "open":
            reason = FailureReason.NONSENSE if kind == "slow" else FailureReason.NOT_ALLOWED
            refusals[name] = (CommandFailure(name, Command.MNTR, reason, ""),)
            settings = {"tick_time": "2000"} if kind == "admin" else None
            configs[name] = ServerConfig(refuses_conf=kind != "slow", settings=settings)
    return EnsembleStatus(
        "a",
        servers=tuple(Server(name, name[:3], 2181) for name in SERVERS),
        samples=samples,
        full_samples=samples,
        verdict=HEALTHY,
        refusals=refusals,
        server_configs=configs,
    )


def refused(servers: tuple[str, ...], *words: str) -> tuple[MissingAnswer, ...]:
    return tuple(MissingAnswer(name, word, "", (advise_on_whitelist(),)) for name in servers for word in words)


@pytest.mark.parametrize("kind", ["open", "admin", "slow", "down"])
def test_only_a_serving_server_without_another_way_counts_as_refusing(kind: str) -> None:
    status = status_of(kind, kind, kind)
    assert find_refusals(status) is None
    assert not do_all_refuse_mntr(status)


@pytest.mark.parametrize(
    ("kinds", "progress", "remaining", "all_refuse"),
    [
        (("stock", "stock", "stock"), [], "", True),
        (("stock", "down", "stock"), [], "", True),
        (("open", "stock", "stock"), ["done", "to do", "to do"], "zk2 and zk3", False),
        (("open", "down", "stock"), ["done", "not checked", "to do"], "zk3", False),
    ],
)
def test_progress_names_only_servers_that_still_refuse(
    kinds: tuple[str, ...], progress: list[str], remaining: str, all_refuse: bool
) -> None:
    status = status_of(*kinds)
    refusals = find_refusals(status)
    assert refusals is not None
    assert (list(refusals.progress_by_server.values()), refusals.remaining_servers) == (progress, remaining)
    assert refusals.line == LINE
    assert do_all_refuse_mntr(status) is all_refuse


def test_followers_are_not_done_because_only_the_leader_was_asked_for_dump() -> None:
    check = CheckResult(check="losses", title="Losses", outcome=Outcome.FINE).needs_word("dump", [SERVERS[0]])
    refusals = find_refusals(status_of("open", "open", "open"), [check])
    assert refusals is not None
    assert (refusals.words, refusals.progress_by_server) == ({"dump"}, {})


@pytest.mark.parametrize(
    ("kind", "servers", "words", "expected"),
    [
        ("stock", SERVERS, ("cons", "dump"), True),
        ("stock", SERVERS, ("cons",), False),
        ("stock", SERVERS[:2], ("cons", "dump"), False),
        ("open", SERVERS, ("cons", "dump", "conf"), False),
    ],
)
def test_only_srvr_is_claimed_if_every_server_has_refused_all_other_words(
    kind: str, servers: tuple[str, ...], words: tuple[str, ...], expected: bool
) -> None:
    refusals = find_refusals_in_report(status_of(kind, kind, kind), ServersReport(gaps=refused(servers, *words)))
    assert refusals is not None
    assert refusals.allow_only_srvr is expected


def test_server_that_fails_is_an_error_and_no_refusal() -> None:
    gaps = (MissingAnswer(SERVERS[0], "cons", "timed out"), MissingAnswer(SERVERS[1], "cons", "off", (ADMIN_SERVER,)))
    assert find_refusals_in_report(status_of("stock", "stock", "stock"), ServersReport(gaps=gaps)) is None
    assert [error.server for error in ServersReport(gaps=gaps + refused(SERVERS, "dump")).errors] == [*SERVERS[:2]]


def test_only_a_refused_wchp_is_added_to_the_line() -> None:
    refusals = find_refusals_in_report(None, ServersReport(gaps=refused(SERVERS, "wchp")))
    assert refusals is not None
    assert refusals.line == f"{LINE},wchp"


@pytest.mark.parametrize(("word", "was_asked_for"), [("cons", False), ("wchp", True)])
def test_first_advice_offers_wchp_and_its_refusal_is_not_folded(word: str, was_asked_for: bool) -> None:
    refusals = find_refusals_in_report(None, ServersReport(gaps=refused(SERVERS, word)))
    macros: Any = environment().get_template("components/enable.html").module
    html = macros.enable_fold("More", refusals, "more")

    assert ("Optional: append <code>,wchp</code>" in html) is not was_asked_for
    assert ('id="more" open' in html) is was_asked_for
    assert "can briefly block a server" in html
