"""Sentences that are worded for their reader, because parts of them name znodes or clients."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

_WHOLE_TREE = "/"
MAX_PHRASE_CHARS = 2_000
MaySee = Callable[[tuple[str, ...], str], bool]
"""Returns whether a reader sees all below a path in each of some clusters."""


@dataclass(frozen=True, slots=True)
class Phrase:
    """A part of a sentence. With a `path`, its `text` is only for people who may see that znode and all below it.

    Others read `instead`. If it `is_shared`, the servers reported it for all clusters on them, so the reader must see
    the path in each of these.
    """

    text: str
    instead: str = ""
    path: str = ""
    is_shared: bool = False
    is_advice: bool = False
    """Whether it says what to check, which some pages and messages show apart from the rest."""
    is_timing: bool = False
    """Whether it says since when or for how long, which is left out where the time is shown anyway."""

    @classmethod
    def about_clients(cls, text: str, instead: str) -> Phrase:
        """Return a phrase that names clients."""
        # Clients may use any znode of any cluster on their servers, so only who sees all of that may read the text.
        # Others read `instead`.
        return cls(text, instead, path=_WHOLE_TREE, is_shared=True)

    @property
    def may_name_clients(self) -> bool:
        return self.is_shared and self.path == _WHOLE_TREE


type Text = str | Phrase | tuple[Phrase, ...]
"""Some words. A plain string is for everybody who sees the cluster."""


def to_phrases(*texts: Text) -> tuple[Phrase, ...]:
    """Join texts."""
    phrases: list[Phrase] = []
    for text in texts:
        if isinstance(text, Phrase):
            phrases.append(text)
        elif isinstance(text, tuple):
            phrases.extend(text)
        elif text:
            phrases.append(Phrase(text))
    return tuple(phrases)


def to_full_text(phrases: Iterable[Phrase]) -> str:
    """Return phrases as somebody reads them who may see everything."""
    return "".join(phrase.text for phrase in phrases)


@dataclass(frozen=True, slots=True)
class Sentence:
    """Phrases about a cluster. `together` are the clusters that were on the same servers at the time."""

    phrases: tuple[Phrase, ...]
    cluster: str
    together: tuple[str, ...] = ()
    since: int | None = None
    """When the condition began that it describes (UTC ms)."""
    advice: str = ""
    """What to check, such as "the server's log"."""
    is_unwatched: bool = False
    """Whether it says that zkdash no longer checks a condition, which may still be true."""
    outage: str = ""
    """The value of the `ProvenOutage` whose start or end it describes."""
    level: int | None = None
    """The `Level` of the problem that it describes."""
    usual_at: int | None = None
    """If its rule has fired early, when the rule's delay ends (UTC ms)."""
    servers: tuple[tuple[str, str], ...] = ()
    """The address and the brief name of the server that it's about or, for a whole ensemble, of those that cause it."""
    is_unproven: bool = False
    """Whether its server has never responded, and so may be fine behind a firewall."""
    limits: str = ""
    """The limits of the rule that is firing, only to be compared with later ones."""
    is_limit_changed: bool = False
    """Whether it says that a condition has ended because its limit was changed."""
    predicate: str = ""
    """What is wrong with its subject, for a title: "has 1 child, and needs 2". Only for readers of all its phrases."""

    def to_text(self, may_see: MaySee) -> str:
        return to_full_text(self.for_reader(may_see).phrases)

    def for_reader(self, may_see: MaySee, *, hides_clients: bool = False) -> Sentence:
        """Return it with only what a reader may see. With `hides_clients`, it names none, whatever znodes they see."""
        phrases = []
        for phrase in self.phrases:
            required_clusters = (self.cluster, *self.together) if phrase.is_shared else (self.cluster,)
            is_readable = not phrase.path or may_see(required_clusters, phrase.path)
            is_hidden = not is_readable or (hides_clients and phrase.may_name_clients)
            text = phrase.instead if is_hidden else phrase.text
            phrases.append(Phrase(text, is_advice=phrase.is_advice, is_timing=phrase.is_timing))
        is_whole = to_full_text(phrases) == to_full_text(self.phrases)
        return replace(self, phrases=tuple(phrases), together=(), predicate=self.predicate if is_whole else "")

    def to_json(self) -> str:
        """Return it as it's stored."""
        phrases = [_to_fields(phrase) | {"text": phrase.text[:MAX_PHRASE_CHARS]} for phrase in self.phrases]
        return json.dumps(_to_fields(self) | {"phrases": phrases}, ensure_ascii=False, separators=(",", ":"))

    @classmethod
    @lru_cache(maxsize=256)  # a page reads the same sentence for its text, its advice and its start
    def from_json(cls, stored: str) -> Sentence:
        """Return a sentence that `to_json` has written."""
        fields = json.loads(stored)
        phrases = tuple(Phrase(**phrase) for phrase in fields["phrases"])
        return cls(
            phrases,
            cluster=fields["cluster"],
            together=tuple(fields["together"]),
            since=fields.get("since"),
            advice=fields.get("advice", ""),
            is_unwatched=fields.get("is_unwatched", False),
            outage=fields.get("outage", ""),
            level=fields.get("level"),
            usual_at=fields.get("usual_at"),
            servers=tuple((address, name) for address, name in fields.get("servers", ())),
            is_unproven=fields.get("is_unproven", False),
            limits=fields.get("limits", ""),
            is_limit_changed=fields.get("is_limit_changed", False),
            predicate=fields.get("predicate", ""),
        )


def read_is_unproven(reason_phrases: str) -> bool:
    """Return whether a stored `Sentence` is about a server that has never responded."""
    return bool(reason_phrases) and Sentence.from_json(reason_phrases).is_unproven


def _to_fields(instance: Phrase | Sentence) -> dict[str, Any]:
    """Like `asdict`, without its slow copies."""
    return {name: getattr(instance, name) for name in instance.__dataclass_fields__}
