"""Identify who sent a request, sign people in and out, and reload users and grants."""

from __future__ import annotations

import asyncio
import ipaddress
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache

from aiohttp import web
from cachetools import LRUCache

from zkdash.access.audit import AuditLog
from zkdash.access.group_readings import GroupReadings
from zkdash.access.groups import has_any_group, list_group_names, list_possible_names, read_groups_header
from zkdash.access.local_requests import is_direct_and_local, is_from_own_user
from zkdash.access.missing_groups import MissingGroups
from zkdash.access.oidc import CODES_PER_ADDRESS, CODES_PER_MINUTE, Provider, Refresh, SignIn
from zkdash.access.passwords import PasswordQueue, Passwords, TooManySignIns, Users, fingerprint_password
from zkdash.access.people import People
from zkdash.access.permissions import (
    ANONYMOUS,
    ANONYMOUS_VIEWER,
    NO_PERMISSIONS,
    Grant,
    Permissions,
    Person,
    Role,
    permissions_for,
)
from zkdash.access.provider_checks import ProviderChecks
from zkdash.access.removed_clusters import leave_out_unconfirmed
from zkdash.access.saver import RevocationNotSaved
from zkdash.access.sealed_tokens import derive_key, seal_tokens
from zkdash.access.sessions import TOKEN_PREFIX, Session, Sessions, Token, Tokens
from zkdash.access.stored_groups import StoredGroups
from zkdash.access.throttle import RateLimit, Throttle
from zkdash.access.token_limits import apply_limits, record_limits
from zkdash.access.topics import ACCESS_CHANGED, USERS_TROUBLE
from zkdash.common import StartError
from zkdash.common.bus import Bus
from zkdash.common.clock import now_ms
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.common.selectors import get_selector, is_plain_name
from zkdash.common.services import Service
from zkdash.common.tasks import Work
from zkdash.config import Config
from zkdash.config.access import AccessConfig, GrantConfig, Network, User
from zkdash.config.lists import add_unlikely_items
from zkdash.config.values import is_loopback
from zkdash.store import Store
from zkdash.store.access import find_unrevoked_shares, revoke_share
from zkdash.store.errors import StoreUnavailable
from zkdash.store.people import FORMER, to_original_name
from zkdash.store.rows import Row

MAX_SESSIONS_PER_PERSON = 50
"""The maximum number of sessions per person. Beyond that, the least recently used ones end."""
MAX_PROXY_NAME_CHARS = 200
L = get_logger(__name__)
CLEAN_UP_INTERVAL_S = 2.0
"""How often to check for ended sessions and changes of the users file."""
EXPIRED_TOKEN_RETENTION_MS = 7 * 86_400_000
"""How long expired tokens are kept in the list."""
MAX_CACHED_PEOPLE = 10_000
"""The number of people whose permissions, and groups from a proxy, are cached."""
LOGGED_REFUSALS_PER_ADDRESS = 60
LOGGED_REFUSALS_PER_MINUTE = 300
"""How many refused OpenID sign-ins per minute get a log line of their own, for each address and in total."""
REMOVED_REASON = "removed from the users file"
BEARER_PREFIX = "bearer "
LIVE_PATH_SUFFIX = "/live"
"""The suffix of paths that open pages request automatically. These requests don't count as user activity."""
_warn_of_missing_refresh_token = RepeatedWarning(
    L, "The OpenID provider sent no refresh token, so users who leave stay signed in. Add offline_access to scopes."
)


class RetryLater(Exception):
    """Too many failed sign-ins: try again in `seconds`."""

    def __init__(self, seconds: float) -> None:
        super().__init__(f"{seconds:.0f} s")
        self.seconds = seconds


async def sign_in_with_password(
    access: AccessService, name: str, password: str, request: web.Request
) -> tuple[Session, str] | None:
    """Return a new session and its cookie's secret; None if the name or password is wrong.

    Raises as `check_password` does.
    """
    user = await check_password(access, name, password, request)
    return None if user is None else await start_password_session(access, user, request)


async def start_password_session(access: AccessService, user: User, request: web.Request) -> tuple[Session, str]:
    return await start_session(access, user.name, user.groups, "basic", request, stamp=fingerprint_password(user))


async def check_password(access: AccessService, name: str, password: str, request: web.Request) -> User | None:
    """Return the user with this name and password. Raises RetryLater after many failures, and TooManySignIns."""
    await access.reload_users()  # zkdash user add may have run a moment ago
    name = access.config.normalize(name)
    address = request.remote or ""
    if (wait_s := access.throttle.wait_s(name, address)) > 0:
        raise RetryLater(wait_s)

    queue = PasswordQueue.KNOWN if access.throttle.trusts(name, address) else PasswordQueue.NEW
    if access.passwords.is_full(queue):
        raise TooManySignIns  # before the attempt counts as a failure of this user

    access.throttle.record_attempt(name, address)
    user = await access.passwords.check(access.users.by_name, name, password, queue)
    if user is None:
        await access.audit.record("sign-in-failed", None, _shorten_typed_name(name), address=address)
        return None

    access.throttle.record_success(name, address)
    return user


async def sign_in_with_provider(
    access: AccessService, provider: Provider, user: SignIn, request: web.Request
) -> tuple[Session, str]:
    """Return a new session and its cookie's secret. Raises StoreUnavailable if the name has changed hands."""
    await access.people.bind(provider.config.issuer, user.tokens.subject, user.name)
    access.missing_groups.record(access.normalize(user.name), were_sent=user.groups is not None)
    if not user.tokens.refresh_token:
        _warn_of_missing_refresh_token(issuer=provider.config.issuer)

    def seal(cookie: str) -> str:
        return seal_tokens(user.tokens, provider.config, derive_key(cookie))

    session, cookie = await start_session(access, user.name, user.groups or (), "oidc", request, seal=seal)
    access.provider_checks.add_new(session, cookie)
    return session, cookie


async def start_session(
    access: AccessService,
    name: str,
    groups: tuple[str, ...],
    via: str,
    request: web.Request,
    *,
    stamp: str = "",
    seal: Callable[[str], str] | None = None,
) -> tuple[Session, str]:
    """Start a session for an authenticated user, and end this browser's previous one."""
    previous_session = access.find_valid_session(request)
    address = request.remote or ""
    session, cookie = await access.sessions.begin(
        who=name,
        groups=groups,
        via=via,
        stamp=stamp,
        address=address,
        agent=request.headers.get("User-Agent", ""),
        lifetime_s=access.config.lifetime_s,
        seal=seal,
    )

    sessions_to_end = access.sessions.list_entries(session.who)[MAX_SESSIONS_PER_PERSON:]
    if previous_session is not None:
        sessions_to_end.append(previous_session)
    if sessions_to_end:
        with suppress(RevocationNotSaved):
            await access.end(sessions_to_end)

    await access.update_groups(session.who, via, groups)
    await access.audit.record("sign-in", access.get_session_owner(session), address=address)
    return session, cookie


def _shorten_typed_name(name: str) -> str:
    """Return an entered name without unprintable characters, shortened to 64 characters."""
    name = "".join(filter(str.isprintable, name))
    return name if len(name) <= 64 else f"{name[:63]}…"


def get_peer_address(request: web.Request) -> str:
    """Return the address at the other end of the connection, ignoring headers; "" if the connection is closed."""
    peer = request.transport.get_extra_info("peername") if request.transport is not None else None
    return str(peer[0]) if isinstance(peer, tuple) and peer else ""


def is_in_networks(address: str, networks: Collection[Network]) -> bool:
    """Return whether an address is in one of the networks. IPv4-mapped IPv6 addresses count as IPv4."""
    if not networks:
        return False
    try:
        ip = ipaddress.ip_address(address.partition("%")[0])
    except ValueError:
        return False
    if isinstance(ip, ipaddress.IPv6Address) and ip.ipv4_mapped is not None:
        ip = ip.ipv4_mapped
    return any(ip in network for network in networks if network.version == ip.version)


def _read_proxy_headers(request: web.Request, config: AccessConfig) -> tuple[str, tuple[str, ...]] | None:
    """Return the user and groups from the proxy's headers.

    None if the request isn't from a trusted proxy, or doesn't name exactly one valid user.
    """
    if not is_in_networks(get_peer_address(request), config.proxies):
        return None

    names = request.headers.getall(config.user_header, [])
    if len(names) != 1:
        return None
    name = names[0].strip()
    if not name or len(name) > MAX_PROXY_NAME_CHARS or not name.isprintable():
        return None

    return name, read_groups_header(request.headers.getall(config.groups_header, []))


def _read_bearer_token(request: web.Request) -> str:
    """Return the API token in the Authorization header; "" if there is none, or if it isn't one of zkdash's."""
    header = request.headers.get("Authorization", "")
    scheme = header[: len(BEARER_PREFIX)]
    credentials = header[len(BEARER_PREFIX) :]
    if scheme.lower() == BEARER_PREFIX and credentials.startswith(TOKEN_PREFIX):
        return credentials.strip()
    return ""


class AccessService(Service):
    """Identifies people and returns their permissions according to the current configuration.

    Publishes ACCESS_CHANGED when somebody's permissions may have changed.
    """

    def __init__(self, bus: Bus, config: Callable[[], Config], store: Store, audit: AuditLog) -> None:
        self._bus = bus
        self._config = config
        self.audit = audit
        self._store = store
        self._proxy_groups_by_user: LRUCache[str, tuple[str, ...]] = LRUCache(MAX_CACHED_PEOPLE)
        self._stored_groups = StoredGroups(store, self.normalize)

        self.sessions = Sessions(store)
        self.tokens = Tokens(store)
        self.people = People(store, self.normalize, self._follow_moved_names)
        self.provider_checks = ProviderChecks(self, store)
        self.missing_groups = MissingGroups(bus, store, config().access)
        self.throttle = Throttle(time.monotonic)
        self.oidc_code_limit = RateLimit(
            CODES_PER_ADDRESS, CODES_PER_MINUTE, period_s=60.0, is_known=self.throttle.is_known
        )
        """Limits codes from the OpenID provider, because checking one takes a request to it."""
        self.refusal_log_limit = RateLimit(LOGGED_REFUSALS_PER_ADDRESS, LOGGED_REFUSALS_PER_MINUTE, period_s=60.0)
        self.crowded = ""
        """An address from which zkdash accepts no more connections, probably because it's a proxy's; else empty."""

        self.passwords = Passwords()
        self.users = Users()
        self._users_at_last_load: tuple[User, ...] = ()
        self._handled_file_change_at: int | None = None
        """The change time (UTC ms) of the last users file for which `_revoke_access_of_removed_users` has run."""
        self.provider: Provider | None = None
        self._later_names: Mapping[str, str] = {}
        self._sealed_names: frozenset[str] = frozenset()
        self._apply_config(config().access)

    def background(self) -> Iterable[Work]:
        # Separately, so that a locked database doesn't delay the removal of a user.
        return (self._reload_users_regularly, self._synchronize_regularly, self.provider_checks.run)

    async def start(self) -> None:
        """Load the sessions. Raises StartError."""
        try:
            await self.sessions.refresh()
            await self.tokens.refresh()
            await self.people.refresh()
            for session in self.sessions.list_entries():
                self.throttle.trust(session.who, session.address)
        except StoreUnavailable as error:
            raise StartError(f"can't read the sessions: {error}") from error
        await self.reload_and_clean_up()
        await super().start()

    async def stop(self) -> None:
        """Save what is only in memory, such as the last-used times of sessions and tokens."""
        await super().stop()
        await self.provider_checks.stop()
        await self._synchronize_with_store()
        await asyncio.gather(self.sessions.stop(), self.people.stop(), self._stored_groups.stop(), self.audit.stop())

    def reload(self, config: AccessConfig) -> None:
        """Apply changed grants, users and sign-in settings."""
        self._apply_config(config)
        self._bus.publish(ACCESS_CHANGED)

    def restrict_names(self, name_by_later_name: Mapping[str, str], sealed_names: frozenset[str]) -> None:
        """Let denials also cover the names that another replica's newer configuration has given to these clusters.

        For `sealed_names`, see `Grant`.
        """
        if (name_by_later_name, sealed_names) != (self._later_names, self._sealed_names):
            self._later_names = name_by_later_name
            self._sealed_names = sealed_names
            self.reload(self.config)

    def _apply_config(self, config: AccessConfig) -> None:
        self.config = config
        self._grants = tuple(map(self._build_grant, config.grants))
        self._cached_permissions = lru_cache(MAX_CACHED_PEOPLE)(self._compute_permissions)
        self._cached_clusters_of_token = lru_cache(MAX_CACHED_PEOPLE)(self._list_clusters_of_token)
        self._cached_limited_permissions = lru_cache(MAX_CACHED_PEOPLE)(self._apply_token_limits)
        self.missing_groups.config = config
        self.users.apply_config(config)
        self.sessions.set_normalizer(config.normalize)
        self.tokens.set_normalizer(config.normalize)
        if self.provider is None or self.provider.config != config.oidc:
            self.provider = Provider(config.oidc) if config.oidc is not None else None

    def _build_grant(self, config: GrantConfig) -> Grant:
        role = Role[config.role.upper()] if config.role != "none" else None
        with_all_readings = add_unlikely_items(config, config.unlikely)
        clusters = config.name_patterns
        if role is None:
            clusters += tuple(later for later, name in self._later_names.items() if config.covers_name(name))
        people = self.config.get_people(config)
        return Grant(
            name=config.name,
            role=role,
            users=people.users,
            groups=people.groups,
            clusters=clusters,
            tag_selector=str(config.selector) if config.selector.has_tags else "",
            known_clusters=config.known_names,
            sealed_names=self._sealed_names,
            paths=with_all_readings.paths,
            unmask=config.unmask,
            unlikely_paths=frozenset(with_all_readings.paths) - frozenset(config.paths),
        )

    def list_denials(self) -> list[Grant]:
        """Return all denials, whomever they are for."""
        return [grant for grant in self._grants if grant.is_denial]

    def permissions(self, user: str, groups: tuple[str, ...] = ()) -> Permissions:
        """Return somebody's current permissions."""
        return self._cached_permissions(self.config.normalize(user), groups)

    def _compute_permissions(self, user: str, groups: tuple[str, ...]) -> Permissions:
        names = [self.normalize(name) for name in list_group_names(groups)]
        permissions = permissions_for(self._grants, user, names)
        if self.config.sign_in == "basic" or not self.config.denies_groups:
            return permissions

        readings = GroupReadings(groups, self.normalize)
        without_exception = {
            grant
            for grant in permissions.grants
            if not any(map(readings.may_include, grant.people.list_excepted_groups(user, names)))
        }
        return Permissions(frozenset(without_exception | self._find_plausible_denials(user, groups, readings)))

    def _find_plausible_denials(self, user: str, groups: tuple[str, ...], readings: GroupReadings) -> set[Grant]:
        """Return the denials that apply in any reading of the groups from a proxy or provider."""
        names = [self.normalize(name) for name in list_possible_names(groups)]
        denials = set()
        for grant, written in zip(self._grants, self.config.grants, strict=True):
            # `grant.groups` also has the unlikely readings of the line. These only match exactly.
            patterns = map(self.normalize, written.groups)
            if grant.is_denial and (grant.is_for(user, names) or any(map(readings.may_include, patterns))):
                denials.add(grant)
        return denials

    def current_groups(self, user: str, groups: tuple[str, ...], via: str) -> tuple[str, ...] | None:
        """Return somebody's current groups; None if they can no longer sign in.

        `groups` are their last known groups, and `via` is how they signed in. Current groups can only be read
        from the users file. For a proxy or an OpenID provider, the last known groups apply.
        """
        if via != self.config.sign_in:
            return None
        if via == "basic":
            user_in_file = self.users.get(user)
            return None if user_in_file is None else user_in_file.groups
        return self._stored_groups.get_latest(user, via, stored=groups)

    def normalize(self, name: str) -> str:
        """Return a user's name in the spelling that the current configuration compares."""
        return self.config.normalize(name)

    def get_creator_permissions(self, user: str, groups: tuple[str, ...], via: str) -> Permissions:
        """Return the current permissions of the person who created a share link or similar object.

        Tokens could create links before 1.0. These have their owner's permissions.
        """
        if via == "token":
            via = self.config.sign_in
        if via == self.config.sign_in == "none":
            return ANONYMOUS.permissions  # also if visitors may only look by now, which is more than a link shows
        current_groups = self.current_groups(user, groups, via)
        return NO_PERMISSIONS if current_groups is None else self.permissions(user, current_groups)

    # Identify the sender of a request

    @property
    def anonymous(self) -> Person:
        """The `Person` for every visitor when sign-in is off."""
        return ANONYMOUS if self._config().web.anonymous_role == "operator" else ANONYMOUS_VIEWER

    async def identify(self, request: web.Request) -> Person | None:
        """Return the person who sent a request, or None if they aren't signed in."""
        if self.config.sign_in == "none":
            return await self._identify_without_sign_in(request)
        if secret := _read_bearer_token(request):
            return await self._identify_by_token(secret, request.remote or "")
        if self.config.sign_in == "proxy":
            return await self._identify_by_headers(request)
        return await self._identify_by_cookie(request)

    async def _identify_without_sign_in(self, request: web.Request) -> Person | None:
        if any(TOKEN_PREFIX in header.lower() for header in request.headers.getall("Authorization", ())):
            return None  # a proxy may have let it pass, because it expects zkdash to check the token

        config = self._config()
        shows_own_files = any(folder.is_from_command_line for folder in config.folders)
        may_save = config.saved.is_writable and self.may_add_clusters(self.anonymous)
        if (shows_own_files or may_save) and await is_from_own_user(request):
            return replace(self.anonymous, runs_zkdash=True)
        return Person(NO_PERMISSIONS) if shows_own_files else self.anonymous

    async def _identify_by_token(self, secret: str, address: str) -> Person | None:
        await self.tokens.cache_from_store(secret)
        token = self.tokens.find(secret)
        if token is None:
            return None

        person = self._get_token_owner(token)
        if person is not None:
            self.tokens.touch(token, address)
        return person

    async def _identify_by_cookie(self, request: web.Request) -> Person | None:
        if cookie := request.cookies.get(self.cookie_name(request)):
            await self.sessions.cache_from_store(cookie)  # another replica may have created the session
        session = self.find_valid_session(request)
        if session is not None and cookie and session.provider_tokens:
            await self.provider_checks.resume(session, cookie)
            session = self.find_valid_session(request)
        if session is None:
            return None

        if not request.path.endswith(LIVE_PATH_SUFFIX):
            self.sessions.touch(session)
        return self.get_session_owner(session)

    async def _identify_by_headers(self, request: web.Request) -> Person | None:
        """Return the person named by the proxy, and update the groups of their tokens and share links."""
        name_and_groups = _read_proxy_headers(request, self.config)
        if name_and_groups is None:
            return None
        name, groups = name_and_groups
        name = self.config.normalize(name)
        self.missing_groups.record(name, were_sent=has_any_group(groups))

        if self._proxy_groups_by_user.get(name) != groups:
            self._proxy_groups_by_user[name] = groups
            await self.update_groups(name, "proxy", groups)
        return Person(self.permissions(name, groups), name, groups, "proxy")

    async def confirm_with_provider(self, person: Person) -> Person | None:
        """Return a person with their current permissions; None if their session has ended.

        Call it before creating anything that outlasts a session.
        """
        if person.via != "oidc":
            return person
        await self.provider_checks.check_now(person.session)
        with suppress(StoreUnavailable):
            await self._load_changes_of_replicas()  # one of them may have asked the provider
        session = self.sessions.get(person.session)
        return None if session is None else self.get_session_owner(session)

    async def update_user(self, provider: Provider, session: Session, refresh: Refresh) -> None:
        """Apply the name and groups from a refresh. Raises the provider's errors, and StoreUnavailable."""
        identity = await provider.read_refreshed_identity(refresh, needs_groups=self.config.uses_groups)
        if identity is None or self.sessions.get(session.id) is None:  # its name may be somebody else's by now
            return

        groups = identity.groups or ()
        if groups != self.current_groups(session.who, session.groups, session.via):
            self.missing_groups.record(session.who, were_sent=identity.groups is not None)
            await self.update_groups(session.who, session.via, groups)
            self._bus.publish(ACCESS_CHANGED)
        if self.normalize(identity.name) != session.who:
            await self.people.bind(provider.config.issuer, refresh.tokens.subject, identity.name)

    async def update_groups(self, user: str, via: str, groups: tuple[str, ...]) -> None:
        """Update the groups in somebody's sessions, tokens and share links."""
        sessions_and_tokens: list[Session | Token] = [
            *self.sessions.list_entries(user),
            *self.tokens.list_entries(user),
        ]
        for entry in sessions_and_tokens:
            if entry.via == via:
                entry.groups = groups
        await self._stored_groups.change(user, via, groups)

    async def _follow_moved_names(self, former_holder: str | None) -> None:
        """Load the new owners of sessions and tokens. Raises StoreUnavailable."""
        if former_holder is not None:
            await self.sessions.end(self.sessions.list_entries(former_holder))  # also those that aren't stored yet
        await self.sessions.refresh()
        await self.tokens.refresh()
        self._bus.publish(ACCESS_CHANGED)

    def find_valid_session(self, request: web.Request) -> Session | None:
        """Return the session of a request if it's valid, otherwise None."""
        secret = request.cookies.get(self.cookie_name(request))
        session = self.sessions.find(secret) if secret else None
        return session if session is not None and self.is_session_valid(session) else None

    def cookie_name(self, request: web.Request) -> str:
        """Return the name of the session cookie. With TLS, its prefix makes browsers reject it over plain HTTP."""
        if not self.is_secure(request):
            return "zkdash-session"
        return "__Secure-zkdash-session" if self._config().web.base_path else "__Host-zkdash-session"

    def is_secure(self, request: web.Request) -> bool:
        """Return whether the browser uses TLS, as far as zkdash knows."""
        return request.secure or self._config().web.public_url.startswith("https://")

    def may_add_clusters(self, person: Person) -> bool:
        """Return whether somebody may test a new cluster, which lets zkdash connect to any address in its network."""
        if person.via != "none":
            return person.is_admin
        listens_only_locally = all(is_loopback(host) for host, _ in self._config().web.listen)
        return listens_only_locally and person.role >= Role.OPERATOR

    def explain_why_not_save(self, person: Person, request: web.Request) -> str:
        """Return why somebody may not save clusters, receivers and rules; "" if they may."""
        if person.via == "none":
            if not self.may_add_clusters(person) or not is_direct_and_local(request):
                return "Without sign-in, saving only works if zkdash listens on localhost, and without a proxy."
            if self._config().saved.is_writable and not person.runs_zkdash:
                return "Without sign-in, only the user who runs zkdash can save. To let others, run zkdash setup."
        elif person.via == "token":
            return "Tokens can't save clusters, receivers or rules. Sign in, or use the configuration file."
        elif not person.is_admin or not person.permissions.sees_everything:  # a second name would escape a denial
            return "Only admins of all clusters, without any denial, can save clusters, receivers and rules."
        return self._config().saved.off_reason

    def is_still_valid(self, person: Person) -> bool:
        """Return whether a person is still signed in and has the same permissions as when they were identified."""
        if person.via == "share":
            return True
        if person.via == "none":
            return self.config.sign_in == "none"
        if person.via == "proxy":
            groups = self._proxy_groups_by_user.get(person.name, person.groups)
            return self.config.sign_in == "proxy" and self.permissions(person.name, groups) == person.permissions

        if person.via == "token":
            token = self.tokens.get(person.session)
            current_person = None if token is None else self._get_token_owner(token)
        else:
            session = self.sessions.get(person.session)
            if session is None or not self.is_session_valid(session):
                return False
            current_person = self.get_session_owner(session)
        return current_person is not None and current_person.permissions == person.permissions

    def get_session_owner(self, session: Session) -> Person:
        """Return the signed-in person with their current groups."""
        groups = self.current_groups(session.who, session.groups, session.via)
        permissions = NO_PERMISSIONS if groups is None else self.permissions(session.who, groups)
        return Person(permissions, session.who, groups or (), session.via, session.id)

    def is_session_valid(self, session: Session) -> bool:
        """Return whether a session is still valid: not expired or idle too long, same password and sign-in method."""
        now = now_ms()
        return (
            session.via == self.config.sign_in
            and now < session.ends_at
            and now - session.seen_at < self.config.idle_s * 1000
            and (session.via != "basic" or self.users.get_password_stamp(session.who) == session.stamp)
        )

    def _get_token_owner(self, token: Token) -> Person | None:
        groups = self.current_groups(token.who, token.groups, token.via)
        if groups is None or token.ends_at <= now_ms():
            return None

        permissions = self._limit_to_token(self.permissions(token.who, groups), token)
        if token.clusters:
            permissions = permissions.within(self._cached_clusters_of_token(tuple(token.clusters)))
        permissions = leave_out_unconfirmed(permissions, token.removed_clusters, self._config().clusters)
        return Person(permissions, token.who, groups, "token", token.id)

    def _limit_to_token(self, permissions: Permissions, token: Token) -> Permissions:
        """Return an owner's permissions with all restrictions of a token but its clusters."""
        if token.limits:
            permissions = self._cached_limited_permissions(permissions, token.limits)
        permissions = permissions.capped_at(token.ceiling)
        return permissions if token.unmask else permissions.masked()

    def _apply_token_limits(self, permissions: Permissions, limits: str) -> Permissions:
        return apply_limits(permissions, limits, tuple(cluster.identity for cluster in self._config().clusters))

    def _list_clusters_of_token(self, items: tuple[str, ...]) -> list[str]:
        """Return the names that a token has, even of removed clusters, and those of the clusters that it selects."""
        selector = get_selector(items)
        names = list(filter(is_plain_name, items))
        for cluster in self._config().clusters:
            if selector.matches_for_access(cluster.identity):
                names += [cluster.name, *cluster.former_names]
        return list(dict.fromkeys(names))

    # Reassign tokens

    def list_known_users(self) -> dict[str, tuple[str, ...]]:
        """Return the users of the current sign-in method whose groups are known, with these groups."""
        if self.config.sign_in == "basic":
            return {self.normalize(user.name): user.groups for user in self.users.all}
        entries: list[Session | Token] = [*self.tokens.list_entries(), *self.sessions.list_entries()]
        known = {entry.who: entry.groups for entry in entries if entry.via == self.config.sign_in}
        return known | dict(self._proxy_groups_by_user) if self.config.sign_in == "proxy" else known

    async def reassign(self, token: Token, user: str) -> None:
        """Let a token of another sign-in method, or of a name's former holder, work for a user.

        It never gets more than its former owner's name and groups allow now. Raises LookupError and StoreUnavailable.
        """
        groups = self.list_known_users().get(user)
        if token.via == self.config.sign_in or token.ends_at <= now_ms():
            raise LookupError("this token already works, or has expired")
        if groups is None:
            raise LookupError("zkdash doesn't know this user's groups. Ask them to sign in, and try again")

        former_name = to_original_name(token.who) if token.via == FORMER else token.who
        former = self._limit_to_token(self.permissions(former_name, token.groups), token)
        limits = record_limits(former)
        role = self._apply_token_limits(self.permissions(user, groups), limits).role_anywhere
        if former.role_anywhere is None or role is None:
            raise LookupError(f"no grants give {token.who} and {user} any access in common. Create a new token")

        # Its role and `unmask` are lowered as well, as a second limit.
        changed = replace(token, who=user, groups=groups, via=self.config.sign_in, limits=limits)
        changed.role, changed.unmask = former.role_anywhere.word, former.unmasks_some
        if not await self.tokens.reassign(token, changed):
            raise LookupError("this token has just been reassigned or revoked")
        self._bus.publish(ACCESS_CHANGED)

    # End sessions and revoke tokens

    async def end(self, sessions: Collection[Session]) -> None:
        """End sessions. Their websockets are closed soon afterwards. Raises RevocationNotSaved."""
        try:
            await self.sessions.end(sessions)
        finally:
            self._bus.publish(ACCESS_CHANGED)

    async def end_refused(self, session: Session, reason: str) -> None:
        """End a session that the provider no longer confirms. Tokens and links stay: it may only have expired."""
        if self.sessions.get(session.id) is None:
            return
        with suppress(RevocationNotSaved):
            await self.end([session])
        await self.audit.record("session-end", None, session.who, reason=f"refused by the provider: {reason}")

    async def revoke(self, token: Token) -> None:
        """Revoke a token. Raises RevocationNotSaved."""
        try:
            await self.tokens.end([token])
        finally:
            self._bus.publish(ACCESS_CHANGED)

    async def _revoke_access_of_removed_users(self) -> None:
        """Revoke the tokens and share links of users who were removed from the users file.

        Otherwise, they would work again if the name was reused. Tokens and links that are newer than the file are kept,
        because another replica with a newer file may have created them. Raises StoreUnavailable.
        """
        changed_at = self.users.settled_at() if self.config.sign_in == "basic" else None
        if changed_at is None or changed_at == self._handled_file_change_at:
            return

        await self._revoke_ownerless_tokens(created_before=changed_at)
        shares = await self._revoke_ownerless_shares(created_before=changed_at)
        self._handled_file_change_at = changed_at

        for share in shares:
            what = f"share {share['id']}: {share['title']}"
            await self.audit.record("share-revoke", None, what, owner=share["made_by"], reason=REMOVED_REASON)

    async def _revoke_ownerless_tokens(self, created_before: int) -> None:
        tokens = []
        for token in self.tokens.list_entries():
            if token.via == "basic" and token.created_at < created_before and self.users.get(token.who) is None:
                tokens.append(token)

        with suppress(RevocationNotSaved):
            await self.tokens.end(tokens)
        for token in tokens:
            await self.audit.record("token-revoke", None, token.name, owner=token.who, reason=REMOVED_REASON)

    async def _revoke_ownerless_shares(self, created_before: int) -> list[Row]:
        revoked = []
        async with self._store.begin() as connection:
            for share in await find_unrevoked_shares(connection, "basic", created_before):
                is_ownerless = self.users.get(share["made_by"]) is None
                if is_ownerless and await revoke_share(connection, share["id"], now_ms(), ""):
                    revoked.append(share)
        return revoked

    # Periodic work

    async def _reload_users_regularly(self) -> None:
        while True:
            await asyncio.sleep(CLEAN_UP_INTERVAL_S)
            await self.reload_users()

    async def _synchronize_regularly(self) -> None:
        while True:
            await asyncio.sleep(CLEAN_UP_INTERVAL_S)
            await self._synchronize_with_store()

    async def reload_and_clean_up(self) -> None:
        """Reload the users file if it changed, remove ended sessions, and save when the others were last used."""
        await self.reload_users()
        await self._synchronize_with_store()

    async def reload_users(self) -> None:
        previous_error = self.users.trouble
        if await self.users.reload_if_changed():
            config = self.config.with_users(self.users.all)
            if config.apart != self.config.apart:
                self._apply_config(config)
            self._bus.publish(ACCESS_CHANGED)
        if self.users.trouble != previous_error:
            self._bus.publish(USERS_TROUBLE)

    async def _synchronize_with_store(self) -> None:
        """Remove ended sessions, and save the last-used times of the others."""
        try:
            await self._load_changes_of_replicas()
            await self._end_invalid_sessions()
            await self._remove_long_expired_tokens()
            await self._revoke_access_of_removed_users()
            await self.sessions.save_changes()
            await self.tokens.save_changes()
            await self.missing_groups.refresh()
        except StoreUnavailable as error:
            L.warning("Sessions can't be saved.", struct_data={"error": f"{error}"})

    async def _load_changes_of_replicas(self) -> None:
        """With SQLite, only `zkdash user` writes beside this process, when it changes the users."""
        users = self.users.all
        if self._store.is_sqlite and users == self._users_at_last_load:
            return
        have_sessions_ended = await self.sessions.refresh()
        have_tokens_ended = await self.tokens.refresh()
        self._users_at_last_load = users
        if have_sessions_ended or have_tokens_ended:
            self._bus.publish(ACCESS_CHANGED)
        if self.config.sign_in == "oidc":
            await self.people.refresh()

    async def _end_invalid_sessions(self) -> None:
        invalid = [session for session in self.sessions.list_entries() if not self.is_session_valid(session)]
        if invalid and not self._store.is_sqlite:
            # They may be in use at another replica, or it may have read a newer users file.
            invalid = await self.sessions.select_ended_everywhere(invalid, self.config.idle_s)
        if invalid:
            await self.end(invalid)

    async def _remove_long_expired_tokens(self) -> None:
        for token in self.tokens.list_entries():
            if token.ends_at + EXPIRED_TOKEN_RETENTION_MS < now_ms():
                await self.tokens.end([token])
