"""The team views of `[view:NAME]` sections, as share links that aren't stored."""

from __future__ import annotations

from functools import lru_cache

from zkdash.access.sessions import hash_secret
from zkdash.access.sharing import ShareLink, TeamScope
from zkdash.config.views import ViewConfig
from zkdash.store.access import NO_EXPIRY


def list_declared_views(configs: tuple[ViewConfig, ...]) -> list[ShareLink]:
    return list(map(_to_link, configs))


def find_declared_view(configs: tuple[ViewConfig, ...], token: str) -> ShareLink | None:
    """Return the view with this secret. Hashes are compared, so timing reveals nothing about a secret."""
    token_hash = hash_secret(token)
    return next((view for view in list_declared_views(configs) if view.token_hash == token_hash), None)


@lru_cache(maxsize=1024)
def _to_link(config: ViewConfig) -> ShareLink:
    return ShareLink(
        id=0,
        title=config.title,
        address="",
        made_at=0,
        made_by="",
        groups=(),
        via="",
        expires_at=NO_EXPIRY,
        password_hash="",
        fixed=False,
        clusters=(),
        content="",
        seen="",
        masking="",
        revoked_at=None,
        revoked_by="",
        opened=0,
        opened_at=None,
        title_follows_outage=False,
        team_scope=TeamScope(patterns=config.clusters, paths=config.paths),
        contact=config.contact,
        token_hash=hash_secret(config.secret),
        section=config.section,
    )
