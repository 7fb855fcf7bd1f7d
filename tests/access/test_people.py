"""People are who their provider says they are, whatever their name."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from sqlalchemy import delete

from tests.support.fakes.broken_store import away
from tests.support.fakes.openid import CLIENT, SECRET, StrictProvider, switch_provider
from tests.support.website.browsers import Visitor, come_from_provider
from tests.support.website.signed import GRANTS
from tests.support.website.site import Site, running_site
from zkdash.access import provider_checks
from zkdash.config.access import AccessConfig, OidcConfig
from zkdash.store import schema


@pytest.fixture
async def provider(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[StrictProvider]:
    monkeypatch.setattr(provider_checks, "CONFIRM_PATIENCE_S", 60)
    provider = StrictProvider()
    async with provider.server:
        yield provider


def by_provider(provider: StrictProvider) -> AccessConfig:
    return AccessConfig("oidc", GRANTS, oidc=OidcConfig(provider.issuer, CLIENT, SECRET))


@pytest.fixture(params=["sqlite", "postgresql"])
async def site(request: pytest.FixtureRequest, tmp_path: Path, provider: StrictProvider) -> AsyncIterator[Site]:
    url = request.getfixturevalue("postgresql").new_database() if request.param == "postgresql" else ""
    async with running_site(tmp_path, "prod", access=by_provider(provider), store_url=url) as running:
        yield running


@dataclass
class Belongings:
    script: Visitor
    link: str

    async def get_statuses(self) -> tuple[int, int]:
        return await self.script.status(), await Visitor(self.script.site).status(self.link)


async def create_belongings(owner: Visitor) -> Belongings:
    assert (await owner.post("/views", name="my own view", of="/clusters/prod", **{"for": "me"}))[0] == 303
    return Belongings(await owner.create_token(), await owner.create_link("my own link"))


async def list_belongings(person: Visitor) -> list[str]:
    pages = {"a script": "/account", "my own link": "/shares", "my own view": "/views"}
    return [name for name, page in pages.items() if f">{name}<" in (await person.text(page)).partition("<main")[2]]


EVERYTHING = ["a script", "my own link", "my own view"]


@pytest.mark.parametrize("name", ["leo", "Leo"])
async def test_next_holder_of_a_name_inherits_nothing(site: Site, provider: StrictProvider, name: str) -> None:
    first = await come_from_provider(site, provider, "leo", "ops", sub="1")
    belongings = await create_belongings(first)
    assert await list_belongings(first) == EVERYTHING

    second = await come_from_provider(site, provider, name, "ops", sub="2")

    assert await list_belongings(second) == []
    assert (await first.status(), await belongings.get_statuses()) == (401, (401, 410))

    await come_from_provider(site, provider, "leo", "ops", sub="3")
    renamed = await come_from_provider(site, provider, "leonard", "ops", sub="1")
    assert await list_belongings(renamed) == EVERYTHING
    assert await belongings.get_statuses() == (200, 200)


async def test_same_subject_at_another_provider_is_somebody_else(site: Site, provider: StrictProvider) -> None:
    belongings = await create_belongings(await come_from_provider(site, provider, "leo", "ops"))
    other = StrictProvider()
    async with other.server:
        switch_provider(site, by_provider(other))
        assert await list_belongings(await come_from_provider(site, other, "leo", "ops")) == []
    assert await belongings.get_statuses() == (401, 410)


@pytest.mark.gate
async def test_renamed_person_keeps_everything(site: Site, provider: StrictProvider) -> None:
    leo = await come_from_provider(site, provider, "leo", "ops", sub="1")
    belongings = await create_belongings(leo)

    provider.claims["preferred_username"] = "leonard"
    await leo.create_token()
    assert 'id="who">leonard<' in await leo.text("/account")

    assert await list_belongings(await come_from_provider(site, provider, "leo", "ops", sub="2")) == []
    assert await list_belongings(leo) == EVERYTHING
    assert await belongings.get_statuses() == (200, 200)


async def forget_subjects(site: Site) -> None:
    """Leave the store as earlier versions wrote it."""
    async with site.platform.store.begin() as connection:
        await connection.execute(delete(schema.people))
    await site.platform.access.people.refresh()


async def test_user_of_an_earlier_version_keeps_everything(site: Site, provider: StrictProvider) -> None:
    belongings = await create_belongings(await come_from_provider(site, provider, "leo", "ops"))
    await forget_subjects(site)

    assert await list_belongings(await come_from_provider(site, provider, "leo", "ops")) == EVERYTHING
    assert await belongings.get_statuses() == (200, 200)


async def test_taking_the_name_of_an_earlier_versions_user_gains_nothing(site: Site, provider: StrictProvider) -> None:
    await create_belongings(await come_from_provider(site, provider, "leo", "ops"))
    await forget_subjects(site)
    await come_from_provider(site, provider, "eve", "ops", sub="2")

    assert await list_belongings(await come_from_provider(site, provider, "leo", "ops", sub="2")) == []


async def test_without_the_database_only_a_change_of_names_must_wait(site: Site, provider: StrictProvider) -> None:
    await come_from_provider(site, provider, "leo", sub="1")
    with away(site.platform.store):
        for name, sub, status in (("leo", "1", 200), ("leo", "2", 401), ("ada", "3", 200), ("ada", "4", 401)):
            person = await come_from_provider(site, provider, name, sub=sub)
            assert (sub, await person.status()) == (sub, status)

    assert await (await come_from_provider(site, provider, "ada", sub="4")).status() == 200
    assert len(site.platform.access.sessions.list_entries("ada")) == 1
