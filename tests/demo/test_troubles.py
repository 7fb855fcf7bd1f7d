"""Which trouble the demo has when, with stand-ins for its servers."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast

import pytest

from tests.support.website.site import running_site
from zkdash.demo import stage
from zkdash.demo.director import PAUSE_AFTER_VISITOR_S, PAUSE_BEFORE_FIRST_TROUBLE_S, Director
from zkdash.demo.mailbox import UNDO, DemoState, Mailbox
from zkdash.demo.troubles import LOST_QUORUM, SCRIPT, SMALL_SCRIPT, Trouble


class Process:
    """Stands in for a server or the client. Like a real server, it's only ready if it runs and isn't frozen."""

    def __init__(self, number: int = 0, mode: str = "follower") -> None:
        self.number = number
        self.address = f"127.0.0.1:{number}"
        self.mode = mode
        self.running = True
        self.is_frozen = False

    def kill(self) -> None:
        self.running = False

    def launch(self) -> None:
        assert not self.running
        self.running = True

    def freeze(self) -> None:
        self.is_frozen = True

    def thaw(self) -> None:
        self.is_frozen = False

    def send_four_letter_word(self, _word: str) -> str:
        return f"Mode: {self.mode}"

    @property
    def serves(self) -> bool:
        return self.running and not self.is_frozen

    def wait_ready(self) -> None:
        assert self.serves, "the demo would wait for this server in vain"


class Scene(Mailbox):
    """A demo in which server 1 leads, and zkdash is connected to server 2."""

    def __init__(self, folder: Path, *, is_small: bool = False) -> None:
        super().__init__(folder)
        self.now = 0.0
        self.progress: list[str] = []
        self.notes: list[str] = []
        self.processes = {"search": Process(), "client": Process(), "brokers": Process()}
        self.processes |= {"1": Process(1, "leader"), "2": Process(2), "3": Process(3)}

        search, client, brokers, *members = cast(list[Any], list(self.processes.values()))
        servers = stage.Stage([search] if is_small else members, search, client, brokers, lambda: "127.0.0.1:2")
        state = DemoState(is_small=is_small, sample_history_until=0)
        self.director = Director(servers, self, state, self._publish_note, clock=lambda: self.now)

    def write_state(self, state: DemoState) -> None:
        super().write_state(state)
        if state.progress:
            self.progress.append(state.progress)

    def _publish_note(self, text: str) -> bool:
        self.notes.append(text)
        return True

    def wait(self, seconds: float) -> None:
        self.now += seconds
        self.director.step()

    def click(self, request: str) -> None:
        self.add_request(request)
        self.director.step()
        assert not self.has_requests()

    @property
    def failed(self) -> set[str]:
        return {name for name, process in self.processes.items() if not process.serves}


@pytest.fixture(autouse=True)
def fail_without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stage, "PAUSE_BETWEEN_FAILURES_S", 0)


@pytest.mark.parametrize("script", [SCRIPT, SMALL_SCRIPT])
def test_demo_left_alone_causes_and_undoes_each_trouble_again_and_again(
    tmp_path: Path, script: tuple[Trouble, ...]
) -> None:
    scene = Scene(tmp_path, is_small=script is SMALL_SCRIPT)
    scene.wait(PAUSE_BEFORE_FIRST_TROUBLE_S - 1)
    for trouble in script * 2:
        assert not scene.failed
        scene.wait(3600)
        assert scene.read_state().trouble_key == trouble.key
        scene.wait(trouble.duration_s - 1)
        assert scene.failed
        scene.wait(1)


def test_visitor_stops_a_follower_then_loses_the_quorum_and_undoes_it(tmp_path: Path) -> None:
    scene = Scene(tmp_path)
    scene.click("follower")
    assert scene.failed == {"3"}
    assert scene.read_state().description.startswith("server.3 of Orders prod is stopped.")

    scene.click("quorum")
    assert scene.failed == {"1", "3"}

    scene.click(UNDO)
    scene.click(UNDO)
    assert (scene.failed, scene.read_state().trouble_key, scene.read_state().progress) == (set(), "", "")
    assert scene.progress == ["Stopping server.3", "Stopping server.1", "Bringing back server.3 and server.1"]


@pytest.mark.parametrize(("change", "failed"), [("quorum", {"1", "3"}), ("client", {"client"}), (UNDO, set())])
def test_demo_leaves_the_visitors_choice_alone_until_the_visitor_has_left(
    tmp_path: Path, change: str, failed: set[str]
) -> None:
    scene = Scene(tmp_path)
    scene.wait(PAUSE_BEFORE_FIRST_TROUBLE_S)
    scene.click(change)
    scene.wait(PAUSE_AFTER_VISITOR_S - 1)
    assert scene.failed == failed
    scene.wait(1)
    assert scene.failed != failed


def test_public_note_is_published_once_during_the_outage(tmp_path: Path) -> None:
    scene = Scene(tmp_path)
    scene.click("quorum")
    scene.wait(1)
    scene.wait(1)
    assert scene.notes == [LOST_QUORUM.public_note]


async def test_ordinary_zkdash_has_no_panel(tmp_path: Path) -> None:
    async with running_site(tmp_path, "orders") as site:
        assert "demo" not in await site.text("/")
        assert [route for route in site.platform.site.routes if "demo" in route.path] == []
        await site.text("/demo", 404)
