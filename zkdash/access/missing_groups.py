"""Track the users to whom denials for groups can't apply, because the proxy or provider sent no groups."""

from __future__ import annotations

from cachetools import LRUCache

from zkdash.access.topics import MISSING_GROUPS_CHANGED
from zkdash.common.bus import Bus
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.config.access import AccessConfig
from zkdash.store import Store
from zkdash.store.access import find_owners_without_groups

L = get_logger(__name__)
MAX_REMEMBERED_USERS = 10_000


class MissingGroups:
    """Logs each of these users once, and lists them for admins. Set `config` when it's reloaded."""

    def __init__(self, bus: Bus, store: Store, config: AccessConfig) -> None:
        self.config = config
        self._bus = bus
        self._store = store
        self._were_sent_by_user: LRUCache[str, bool] = LRUCache(MAX_REMEMBERED_USERS)
        self._previous_candidates: set[str] = set()
        self.users: set[str] = set()

    @property
    def _is_relevant(self) -> bool:
        return self.config.sign_in in ("proxy", "oidc") and self.config.denies_groups

    @property
    def advice(self) -> str:
        """What an admin can do so that zkdash receives groups."""
        oidc = self.config.oidc
        if oidc is None:
            return (
                f"Configure the proxy to send the user's groups in the {self.config.groups_header} header, "
                "or correct [access] groups_header."
            )
        if not oidc.groups_claim:
            return "Set [access] groups_claim, which is empty. Then these users must sign in again."
        return (
            f"Configure the provider to send the “{oidc.groups_claim}” claim, and check groups_claim and scopes in "
            "[access]. Then these users must sign in again."
        )

    def record(self, user: str, *, were_sent: bool) -> None:
        """Record whether a user came with groups.

        An empty claim counts: the user is in no group. An empty header doesn't, because proxies also send one when they
        have received no groups themselves.
        """
        self._were_sent_by_user[user] = were_sent

        if were_sent:
            self._remove({user})
        else:
            self._add(user)

    async def refresh(self) -> None:
        """Follow the stored sessions, tokens and links, also those of other replicas. Raises StoreUnavailable."""
        if not self._is_relevant:
            self._remove(set(self.users))
            return

        owners = await self._store.read(find_owners_without_groups, self.config.sign_in, now_ms())
        candidates = set(map(self.config.normalize, owners))
        if self.config.sign_in == "proxy":
            candidates.update(self._were_sent_by_user)  # they have no sessions

        self._remove(self._previous_candidates - candidates)  # not those whose session is just being stored
        self._previous_candidates = candidates
        for user in candidates:
            if not self._were_sent_by_user.get(user):
                self._add(user)

    def _add(self, user: str) -> None:
        if user not in self.users and self._is_relevant:
            self.users.add(user)
            L.warning(
                "Group deny rules aren't enforced for a user, because zkdash received no groups.",
                struct_data={"user": user, "fix": self.advice},
            )
            self._bus.publish(MISSING_GROUPS_CHANGED)

    def _remove(self, users: set[str]) -> None:
        if not self.users.isdisjoint(users):
            self.users -= users
            self._bus.publish(MISSING_GROUPS_CHANGED)
