"""Share links and saved views."""

from __future__ import annotations

import asyncio
import hashlib
import json
import re
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from urllib.parse import urlencode

import orjson

from zkdash.access.link_limits import Limit, allows_everything, parse_limit, record_grants
from zkdash.access.passwords import hash_password
from zkdash.access.permissions import NO_PERMISSIONS, Grant, Permissions, Person, Role, sees_no_less
from zkdash.access.policies import CURRENT_EDITION, SECOND_EDITION
from zkdash.access.removed_clusters import NONE_REMOVED, confirm
from zkdash.access.saver import RevocationNotSaved, Saver
from zkdash.access.sessions import hash_secret, new_secret
from zkdash.common.clock import now_ms
from zkdash.common.filter_text import quote_filter_in_url
from zkdash.common.selectors import get_selector
from zkdash.common.spans import DAY_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.config.masking import MaskingConfig
from zkdash.store import Store, access, renames, schema
from zkdash.store.access import NO_EXPIRY
from zkdash.store.errors import StoreUnavailable
from zkdash.store.queries import find_row, insert_one, update_row
from zkdash.store.rows import Row, from_row

MAX_VIEWS_LISTED = 500
MAX_VIEWS_PER_OWNER = 200
"""The maximum number of saved views per person, and for the team."""
MAX_LINKS_LISTED = 500
EXPIRY_WARNING_MS = 14 * DAY_MS
REVOKED_BY_UPGRADE = "zkdash"
"""The value of `revoked_by` in the links that the upgrade to 1.0.0 revoked."""
URL_WITH_ZNODE_DATA = re.compile(r"/clusters/[^/]+/(znodes|changes|restore)|/(search|compare)")
"""URLs of pages that show data of znodes, which may contain secrets."""


@dataclass(frozen=True, slots=True)
class SavedView:
    """A URL with a name. Without an owner, it belongs to the team."""

    id: int
    name: str
    address: str
    owner: str
    pinned: bool
    made_by: str
    made_at: int


class SavedViews:
    """All saved views. Every method raises StoreUnavailable.

    `normalize_user_name` returns the same name for each spelling.
    """

    def __init__(self, store: Store, normalize_user_name: Callable[[str], str] = str) -> None:
        self._store = store
        self._normalize_user_name = normalize_user_name

    async def all(self, user: str) -> list[SavedView]:
        """Return the views of the team and of `user`, pinned ones first, then sorted by name."""
        rows = await self._store.read(access.find_views, user, MAX_VIEWS_LISTED, self._normalize_user_name)
        return list(map(self._from_row, rows))

    async def list_for_everybody(self, limit: int) -> list[SavedView]:
        """Return the views of all owners, pinned ones first, then sorted by name."""
        rows = await self._store.read(access.find_views_of_everybody, limit)
        return list(map(self._from_row, rows))

    async def get(self, view_id: int) -> SavedView | None:
        row = await self._store.read(find_row, schema.saved_views, id=view_id)
        return None if row is None else self._from_row(row)

    def _from_row(self, row: Row) -> SavedView:
        return from_row(SavedView, row, owner=self._normalize_user_name(row["owner"]))

    async def save(self, name: str, address: str, owner: str, made_by: str, *, pinned: bool) -> int:
        """Save a view and return its id. Raises ValueError if the owner has too many."""
        row = {"name": name, "address": address, "owner": owner, "pinned": pinned, "made_by": made_by}
        async with self._store.begin() as connection:
            if await access.count_views(connection, owner, self._normalize_user_name) >= MAX_VIEWS_PER_OWNER:
                raise ValueError(f"there are already {MAX_VIEWS_PER_OWNER} saved views; remove one first")
            return await insert_one(connection, schema.saved_views, row | {"made_at": now_ms()})

    async def change(self, view_id: int, name: str, *, pinned: bool) -> None:
        await self._store.write(update_row, schema.saved_views, view_id, name=name, pinned=pinned)

    async def remove(self, view_id: int) -> None:
        await self._store.write(access.remove_rows, schema.saved_views, [view_id])


@dataclass(frozen=True, slots=True)
class TeamScope:
    """What a team view shows: the chosen `clusters` or those that `patterns` select, and their znodes below `paths`."""

    clusters: tuple[str, ...] = ()
    patterns: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()

    def list_clusters(self, watched: Iterable[ClusterIdentity]) -> list[str]:
        """Return its clusters, given all that are watched now."""
        selector = get_selector((*self.clusters, *self.patterns))
        matching = [cluster.name for cluster in watched if selector.matches_for_access(cluster)]
        return list(dict.fromkeys((*self.clusters, *matching)))

    def to_address(self) -> str:
        """Return the scope as a URL, which the audit log shows only to people who see all that it names."""
        parameters = {"cluster": self.clusters, "q": self.patterns, "path": self.paths}
        return f"/?{urlencode(parameters, doseq=True, safe='/*')}"


@dataclass(frozen=True, slots=True)
class ShareLink:
    """A share link. `address` is the path and query of the shared page. `content` is the snapshot of a fixed link.

    A team view has a `team_scope` instead of an address.

    `made_by`, `groups` and `via` identify the owner. The link never shows more than the owner may see at the time
    when it's opened, nor more than its `limits`: the grants of its former owners. `owner_grants` are those with which
    it last worked. `seen` and `masking` are the permissions and masking rules with which a fixed link was created.

    A team view that the configuration declares has its `section`, and no owner.
    """

    id: int
    title: str
    address: str
    made_at: int
    made_by: str
    groups: tuple[str, ...]
    via: str
    expires_at: int
    password_hash: str
    fixed: bool
    clusters: tuple[str, ...]
    content: str
    seen: str
    masking: str
    revoked_at: int | None
    revoked_by: str
    opened: int
    opened_at: int | None
    title_follows_outage: bool = False
    """Whether its title is zkdash's own for an outage, and so changes when that ends."""
    edition: int = CURRENT_EDITION
    team_scope: TeamScope | None = None
    is_preview: bool = False
    contact: str = ""
    token_hash: str = field(default="", repr=False)
    owner_grants: Limit | None = None
    limits: tuple[Limit, ...] = ()
    section: str = ""
    removed_clusters: str = NONE_REMOVED

    @property
    def is_declared(self) -> bool:
        return bool(self.section)

    @property
    def lasts_until_revoked(self) -> bool:
        return self.expires_at == NO_EXPIRY

    @property
    def audit_name(self) -> str:
        return f"[{self.section}]: {self.title}" if self.is_declared else f"share {self.id}: {self.title}"

    @property
    def shown_address(self) -> str:
        """The URL that stands for what it shows."""
        return self.address if self.team_scope is None else self.team_scope.to_address()

    def is_owned_by(self, person: Person) -> bool:
        """With another sign-in method, the same name may be somebody else's."""
        return self.made_by == person.name and self.via in (person.via, "token")

    def is_over(self, now: int) -> bool:
        """Return whether the link has expired or been revoked."""
        return self.revoked_at is not None or self.expires_at <= now

    def expires_soon(self, now: int) -> bool:
        """Return whether it's in the last third of its life, and in its last two weeks."""
        warning_ms = min(EXPIRY_WARNING_MS, (self.expires_at - self.made_at) // 3)
        return not self.is_over(now) and self.expires_at - now <= warning_ms

    @property
    def is_held(self) -> bool:
        """Whether an admin can release the link.

        An upgrade has revoked it, or it's a snapshot of znodes' data from before 1.0, whose masking rules are unknown.
        """
        is_snapshot = self.fixed
        if self.revoked_at is not None:
            is_snapshot_deleted = is_snapshot and self.content == ""
            return self.revoked_by == REVOKED_BY_UPGRADE and not is_snapshot_deleted

        shows_znode_data = URL_WITH_ZNODE_DATA.match(self.address) is not None
        return is_snapshot and shows_znode_data and not self._has_recorded_permissions

    @property
    def _has_recorded_permissions(self) -> bool:
        """Whether it has the permissions with which it was created. Links from before 1.0 don't."""
        return bool(self.seen)

    def may_show(self, creator_permissions: Permissions, masking: MaskingConfig) -> bool:
        """Return whether a fixed link may still be shown.

        Its creator, with their current permissions, must still see all of it, and the masking rules must be the same.
        If the link is from before 1.0, its creator must see these clusters whole.
        """
        if not self._has_recorded_permissions:
            return not self.is_held and all(map(creator_permissions.sees_whole, self.clusters))
        if self.masking != hash_masking_rules(masking):
            return False

        permissions_at_creation = _parse_permissions(self.seen)
        return sees_no_less(creator_permissions, permissions_at_creation, self.clusters)


@dataclass(frozen=True, slots=True)
class NewShareLink:
    """A link to create.

    `content` is None for a live view. For a snapshot, it's the page as rendered with the permissions `seen` and the
    rules `masking`. `lasts_ms` is None for a team view that lasts until it's revoked.
    """

    title: str
    address: str
    lasts_ms: int | None
    password: str = ""
    content: str | None = None
    title_follows_outage: bool = False
    clusters: tuple[str, ...] = ()
    seen: Permissions = NO_PERMISSIONS
    masking: MaskingConfig = field(default_factory=MaskingConfig)
    team_scope: TeamScope | None = None
    is_preview: bool = False
    contact: str = ""
    limits: tuple[Limit, ...] = ()


def to_expiry(now: int, lasts_ms: int | None) -> int:
    """Return the `expires_at` for a lifetime that begins now. None stands for "until revoked"."""
    return NO_EXPIRY if lasts_ms is None else now + lasts_ms


class LinkChanged(Exception):
    """Raised if a link was revoked, taken over or given a new URL since it was read."""


@dataclass(frozen=True, slots=True)
class _Revocation:
    at: int
    by: str


class ShareLinks:
    """All links. Most methods raise StoreUnavailable. `normalize` returns the same name for each spelling.

    `find_last_grants` returns what a link's owner could share when the link last worked.
    """

    def __init__(
        self,
        store: Store,
        normalize: Callable[[str], str] = str,
        find_last_grants: Callable[[ShareLink], Limit] = lambda link: link.owner_grants or (),
    ) -> None:
        self._store = store
        self._normalize = normalize
        self._find_last_grants = find_last_grants
        self._unsaved_revocations: dict[int, _Revocation] = {}
        self._unsaved_visits = Counter[int]()
        self._last_visit_at: dict[int, int] = {}
        self._last_visit_by_section: dict[str, int] = {}
        self._saver = Saver("Visits and revocations of share links", self._write_unsaved)

    async def make(self, draft: NewShareLink, creator: Person) -> tuple[int, str]:
        """Create a link. Returns its id and its token, which can't be recovered later."""
        token = new_secret()
        now = now_ms()
        row = {
            "token_hash": hash_secret(token),
            "title": draft.title,
            "title_follows_outage": draft.title_follows_outage,
            "address": draft.address,
            "made_at": now,
            **_to_owner_columns(creator),
            "expires_at": to_expiry(now, draft.lasts_ms),
            "password_hash": await asyncio.to_thread(hash_password, draft.password) if draft.password else "",
            "fixed": draft.content is not None,
            "clusters": orjson.dumps(draft.clusters).decode(),
            "content": draft.content or "",
            "seen": _serialize_permissions(draft.seen),
            "masking": hash_masking_rules(draft.masking),
            "revoked_by": "",
            "opened": 0,
            "edition": CURRENT_EDITION,
            "team_scope": orjson.dumps(draft.team_scope).decode() if draft.team_scope else None,
            "is_preview": draft.is_preview,
            "contact": draft.contact,
            "limits": json.dumps(draft.limits),
        }
        return await self._store.write(insert_one, schema.shares, row), token

    async def by_token(self, token: str) -> ShareLink | None:
        """Return the link with this token, even if it has expired or been revoked."""
        row = await self._store.read(find_row, schema.shares, token_hash=hash_secret(token))
        return None if row is None else self._from_row(row)

    async def get(self, share_id: int) -> ShareLink | None:
        row = await self._store.read(find_row, schema.shares, id=share_id)
        return None if row is None else self._from_row(row)

    async def all(self, made_by: str | None = None) -> list[ShareLink]:
        """Return one person's or everybody's share links, newest first, and those that have ended last."""
        rows = await self._store.read(access.find_shares, made_by, now_ms(), MAX_LINKS_LISTED, self._normalize)
        return list(map(self._from_row, rows))

    async def list_team_views(self) -> list[ShareLink]:
        """Return everybody's team views that have neither expired nor been revoked."""
        return list(map(self._from_row, await self._store.read(access.find_team_views, now_ms())))

    async def list_views_without_expiry(self) -> list[ShareLink]:
        return list(map(self._from_row, await self._store.read(access.find_views_without_expiry)))

    async def opened(self, share: ShareLink) -> None:
        """Count a visit. While the store can't be written, it's counted in memory, as is that of a declared view."""
        if share.is_declared:
            self._last_visit_by_section[share.section] = now_ms()
            return
        self._unsaved_visits[share.id] += 1
        self._last_visit_at[share.id] = now_ms()
        await self._saver.save()

    def add_last_visit(self, declared: ShareLink) -> ShareLink:
        """Return a declared view with the last visit that this process has seen."""
        return replace(declared, opened_at=self._last_visit_by_section.get(declared.section))

    async def revoke(self, share_id: int, by: str) -> None:
        """Revoke a link and delete its snapshot. Raises RevocationNotSaved."""
        revocation = self._unsaved_revocations.setdefault(share_id, _Revocation(now_ms(), by))
        try:
            await self._write_revocation(share_id, revocation)
        except StoreUnavailable as error:
            raise RevocationNotSaved(str(error)) from error
        finally:
            if self._unsaved_revocations:  # also if the request was cancelled
                self._saver.save_in_background()

    async def _write_revocation(self, share_id: int, revocation: _Revocation) -> None:
        await self._store.write(access.revoke_share, share_id, revocation.at, revocation.by)
        self._unsaved_revocations.pop(share_id, None)

    async def _write_unsaved(self) -> None:
        for share_id, revocation in list(self._unsaved_revocations.items()):
            await self._write_revocation(share_id, revocation)

        for share_id, count in list(self._unsaved_visits.items()):
            await self._store.write(access.count_share_visits, share_id, count, self._last_visit_at[share_id])
            self._unsaved_visits[share_id] -= count
            if not self._unsaved_visits[share_id]:
                del self._unsaved_visits[share_id], self._last_visit_at[share_id]

    async def extend(self, share_id: int, expires_at: int) -> None:
        await self._store.write(update_row, schema.shares, share_id, expires_at=expires_at)

    async def add_expiry(self, view: ShareLink, expires_at: int) -> None:
        """Let a view expire that lasted until it was revoked. Raises LinkChanged."""
        await self._change(view, {"expires_at": expires_at}, expires_at=NO_EXPIRY)

    async def confirm_cluster(self, share_id: int, name: str) -> None:
        """Let a link include the cluster that has the name of a removed one."""
        await self._store.write(renames.change_removed_clusters, schema.shares, share_id, partial(confirm, name=name))

    async def take_over(self, link: ShareLink, new_owner: Person) -> None:
        """Give a link to somebody else. It goes on showing no more than it did. Raises LinkChanged."""
        await self._change(link, self._hand_to(link, new_owner))

    async def replace_token(self, link: ShareLink, owner: Person) -> str:
        """Return a new token for a link, which `owner` takes over. The old one no longer works. Raises LinkChanged."""
        token = new_secret()
        await self._change(link, {**self._hand_to(link, owner), "token_hash": hash_secret(token)})
        return token

    async def edit(self, link: ShareLink, edited: ShareLink, owner: Person) -> None:
        """Save what the form for a team view can change, and let `owner` take it over. Raises LinkChanged."""
        changes = {
            "title": edited.title,
            "contact": edited.contact,
            "team_scope": orjson.dumps(edited.team_scope).decode(),
            "expires_at": edited.expires_at,
            "limits": json.dumps(edited.limits),
            "removed_clusters": edited.removed_clusters,
            "edition": CURRENT_EDITION,  # it shows what the form's summary and preview have said
        }
        await self._change(link, {**_to_owner_columns(owner), **changes})

    def list_limits(self, link: ShareLink, owner: Person) -> tuple[Limit, ...]:
        """Return the limits that a link has once it's this person's."""
        if link.is_owned_by(owner):
            return link.limits
        limits = dict.fromkeys((*link.limits, self._find_last_grants(link)))
        return tuple(limit for limit in limits if not allows_everything(limit))

    def _hand_to(self, link: ShareLink, owner: Person) -> Row:
        return {**_to_owner_columns(owner), "limits": json.dumps(self.list_limits(link, owner))}

    async def _change(self, link: ShareLink, changes: Row, **also_expected: int) -> None:
        async with self._store.begin() as connection:
            row = await find_row(connection, schema.shares, id=link.id)
            if row is None or _to_what_decides_access(self._from_row(row)) != _to_what_decides_access(link):
                raise LinkChanged
            expected = {name: row[name] for name in ("token_hash", "made_by", "via", "limits")} | also_expected
            if not await access.change_share(connection, link.id, expected, changes):
                raise LinkChanged

    async def record_owner_grants(self, find_grants: Callable[[ShareLink], Limit | None]) -> None:
        """Save the grants of each link's owner, unless `find_grants` returns None for the link."""
        for row in await self._store.read(access.find_lasting_shares):
            link = self._from_row(row)
            grants = find_grants(link)
            if grants is not None and grants != link.owner_grants:
                owner = {"made_by": row["made_by"], "via": row["via"]}
                await self._store.write(access.change_share, link.id, owner, {"owner_grants": json.dumps(grants)})
            await asyncio.sleep(0)

    async def stop(self) -> None:
        """Try to write the waiting revocations and visits."""
        await self._saver.stop()

    async def release(self, share_id: int, creator_permissions: Permissions, masking: MaskingConfig) -> None:
        """Let a link that is held back work again, within the creator's current permissions."""
        await self._store.write(
            access.release_share, share_id, _serialize_permissions(creator_permissions), hash_masking_rules(masking)
        )

    def _from_row(self, row: Row) -> ShareLink:
        lists = {name: tuple(orjson.loads(row[name])) for name in ("groups", "clusters")}
        team_scope = _parse_team_scope(row["team_scope"]) if row["team_scope"] else None
        link = from_row(
            ShareLink,
            row,
            made_by=self._normalize(row["made_by"]),
            team_scope=team_scope,
            owner_grants=parse_limit(orjson.loads(row["owner_grants"])) if row["owner_grants"] else None,
            limits=tuple(map(parse_limit, orjson.loads(row["limits"]))),
            section="",
            address=read_address(row),
            **lists,
        )
        return self.apply_unsaved_revocation(link)

    def apply_unsaved_revocation(self, link: ShareLink) -> ShareLink:
        """Return the link as revoked if this process has revoked it, but couldn't save that yet."""
        if revocation := self._unsaved_revocations.get(link.id):
            return replace(link, revoked_at=revocation.at, revoked_by=revocation.by, content="")
        return link


def read_address(row: Row) -> str:
    """Return the URL that means today what a stored link's URL meant when it was shared."""
    address: str = row["address"]
    return address if row["fixed"] or row["edition"] > SECOND_EDITION else quote_filter_in_url(address)


def _to_owner_columns(owner: Person) -> Row:
    return {
        "made_by": owner.name,
        "via": owner.via,
        "groups": orjson.dumps(owner.groups).decode(),
        "owner_grants": json.dumps(record_grants(owner.permissions)),
    }


def _to_what_decides_access(link: ShareLink) -> tuple[object, ...]:
    return link.token_hash, link.made_by, link.via, link.limits, link.revoked_at, link.removed_clusters


def _parse_team_scope(text: str) -> TeamScope:
    return TeamScope(**{name: tuple(values) for name, values in orjson.loads(text).items()})


@lru_cache(maxsize=16)
def hash_masking_rules(masking: MaskingConfig) -> str:
    """Return a hash of the masking rules. It ignores settings that don't change what is masked."""
    return hashlib.sha256(repr(replace(masking, unmask_without_sign_in=False)).encode()).hexdigest()


def _serialize_permissions(permissions: Permissions) -> str:
    return orjson.dumps([(grant.role is None, grant.clusters, grant.paths) for grant in permissions.grants]).decode()


def _parse_permissions(text: str) -> Permissions:
    """Parse the permissions that `_serialize_permissions` has serialized."""
    grants = frozenset(
        Grant("", None if denies else Role.VIEWER, clusters=tuple(clusters), paths=tuple(paths))
        for denies, clusters, paths in orjson.loads(text)
    )
    return Permissions(grants)
