"""Internal and public notes, and where a public one is published."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from zkdash.common.bus import Topic
from zkdash.config.web import StatusConfig

NOTES_CHANGED: Topic[[]] = Topic("Notes.changed!")
"""Other replicas don't get it. Their pages follow when they are next checked."""


@dataclass(frozen=True, slots=True)
class Destination:
    """The cluster and the status pages that a note's form named."""

    cluster: str
    pages: tuple[str, ...]
    """Each is a page's name, followed by ":public" if anyone could read it."""

    @classmethod
    def of(cls, cluster: str, pages: Iterable[StatusConfig]) -> Destination:
        return cls(cluster, tuple(f"{page.name}:public" if page.public else page.name for page in pages))

    @classmethod
    def parse(cls, text: str) -> Destination:
        cluster, *pages = text.split(" ")
        return cls(cluster, tuple(pages))

    def __str__(self) -> str:
        """Return it as it's stored and sent by forms: "orders house shop:public"."""
        return " ".join((self.cluster, *self.pages))

    def includes(self, page: StatusConfig) -> bool:
        """Return whether the form named this page. One that has become public since then has other readers."""
        return f"{page.name}:public" in self.pages or (page.name in self.pages and not page.public)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Note:
    """Times are UTC ms. Only the team sees who wrote or changed it."""

    id: int
    at: int
    by: str
    text: str
    author_access: str
    """The `fingerprint_access` of whoever wrote the text."""
    changed_at: int | None
    changed_by: str

    @property
    def is_retracted(self) -> bool:
        """Whether its text was deleted. The rest stays, so that feeds can announce the change."""
        return not self.text


@dataclass(frozen=True, slots=True, kw_only=True)
class InternalNote(_Note):
    kind = "internal"
    outage_id: int

    @property
    def is_legacy(self) -> bool:
        """Whether a version up to 1.3 stored it, whose form didn't say who reads it."""
        return not self.author_access


@dataclass(frozen=True, slots=True, kw_only=True)
class PublicNote(_Note):
    kind = "public"
    incident_id: int
    destination: Destination | None
    """None if a version up to 1.3 stored it, and nobody has reviewed it since."""


Note = InternalNote | PublicNote
