"""Sign in with an OpenID provider: authorization code flow with PKCE and verified ID tokens."""

from __future__ import annotations

import base64
import binascii
import contextlib
import hashlib
import hmac
import re
import secrets
import time
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode, urlsplit

import aiohttp
import orjson

from zkdash.access.groups import list_group_names, read_groups_claim
from zkdash.common.bodies import read_body
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.common.proxies import find_proxy
from zkdash.common.tasks import TimedCache
from zkdash.common.tls import get_https_context
from zkdash.config.access import OidcConfig
from zkdash.config.values import is_loopback

if TYPE_CHECKING:
    from joserfc.jwk import KeySet

type _ReadError = Callable[[Mapping[str, Any]], Exception]
MAX_NAME_CHARS = 200
MAX_GROUPS = 500
TIMEOUT_S = 10.0
REFRESH_TIMEOUT_S = 60.0
"""Long, because a slow provider may have replaced the refresh token by the time that zkdash gives up."""
MAX_RESPONSE_BYTES = 1 << 20
METADATA_TTL_S = 600.0
"""How long the provider's metadata is cached."""
CODES_PER_ADDRESS = 20
CODES_PER_MINUTE = 100
"""The maximum number of rejected codes per minute, from each address and in total."""
KEYS_MIN_INTERVAL_S = 10.0
"""The minimum interval between requests for the provider's keys when a token is signed with an unknown key."""
SIGN_IN_TIMEOUT_S = 600
"""How long a user may take to sign in at the provider, in seconds."""
ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "Ed25519")
"""Only signatures with the provider's own keys: neither "none" nor HMAC with the client secret."""
CLOCK_SKEW_LEEWAY_S = 60
MAX_TOKEN_HEADER_BYTES = 32_768
"""Enough for a certificate chain (x5c)."""
MAX_ERROR_CHARS = 300
GROUPS_SCOPE = "groups"
OFFLINE_SCOPE = "offline_access"
SESSION_ENDING_ERRORS = ("invalid_grant", "interaction_required", "login_required", "consent_required", "access_denied")
"""Other errors are about the client, such as an expired secret, and say nothing about the user."""
MAX_ID_TOKEN_HINT_CHARS = 6000
"""Many servers refuse URLs of more than 8 KiB."""
GOOGLE_ISSUER = "https://accounts.google.com"
ISSUER_ALIASES = {GOOGLE_ISSUER: "accounts.google.com"}
"""Google documents both spellings for its ID tokens."""
_DEX_REFUSAL = re.compile(r"refresh token.* (is\sinvalid|expired)", re.IGNORECASE)
L = get_logger(__name__)
_warn_of_failed_userinfo = RepeatedWarning(L, "The OpenID provider's userinfo can't be read. Using the ID token only.")


class SignInRejected(Exception):
    """The sign-in failed: the provider's response is invalid, expired, or meant for another client or browser."""


class UnusableClaims(SignInRejected):
    """The user has signed in, but what the provider says about them can't be used. The message is for the user."""


class ScopeRefused(SignInRejected):
    """The provider's error may mean that this client isn't allowed to request one of the scopes."""


class UnknownKey(SignInRejected):
    """The ID token is signed with a key that isn't among the provider's last fetched keys."""


class SessionEnded(Exception):
    """The provider refuses a refresh token. Most don't say whether it has expired or its user was disabled."""


@dataclass(frozen=True, slots=True)
class ProviderTokens:
    """What the provider has issued for the user `subject`. `refresh_token` is empty if it offers no refresh."""

    subject: str
    id_token: str = field(repr=False)
    refresh_token: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Identity:
    """The name and groups of a user, from the provider. `groups` is None if it sent no such claim."""

    name: str
    groups: tuple[str, ...] | None


@dataclass(frozen=True, slots=True)
class SignIn(Identity):
    """A user who has just signed in."""

    tokens: ProviderTokens = field(compare=False)


@dataclass(frozen=True, slots=True)
class Refresh:
    """The response to a refresh. `tokens` replace the previous ones. `id_token` is unverified, and may be empty."""

    tokens: ProviderTokens
    id_token: str = field(repr=False)
    access_token: str = field(repr=False)


def read_identity(claims: Mapping[str, Any], config: OidcConfig) -> Identity:
    """Return the user from the claims.

    Raises UnusableClaims without a valid name or with an unverified email. The same goes for incomplete groups, because
    a grant may deny something to one that is missing.
    """
    name = _read_user_name(claims, config)
    groups = _read_groups(claims, config)
    return Identity(name, groups)


def _read_user_name(claims: Mapping[str, Any], config: OidcConfig) -> str:
    name = _find_claim(claims, config.user_claim)
    if not isinstance(name, str) or not name.strip() or len(name) > MAX_NAME_CHARS or not name.isprintable():
        raise UnusableClaims(f"the provider sent no {config.user_claim} claim")
    if config.user_claim == "email" and claims.get("email_verified", True) not in (True, "true"):
        raise UnusableClaims("the provider has not verified this email address")
    return name.strip()


def _read_groups(claims: Mapping[str, Any], config: OidcConfig) -> tuple[str, ...] | None:
    if not config.groups_claim:
        return None
    claim = _find_claim(claims, config.groups_claim)
    groups = None if claim is None else read_groups_claim(claim)

    # Entra marks the token of a user who has too many groups.
    is_marked = config.groups_claim in (claims.get("_claim_names") or ())
    are_groups_omitted = (is_marked and not claim) or ("hasgroups" in claims and claim is None)
    if are_groups_omitted:
        raise UnusableClaims("you are in more groups than the provider sends, so an admin has to limit them for zkdash")

    group_count = len({name.lstrip("/") for name in list_group_names(groups or ())})  # /ops is also stored as ops
    if group_count > MAX_GROUPS:
        raise UnusableClaims(
            f"you are in {group_count} groups and zkdash accepts at most {MAX_GROUPS}, "
            "so an admin has to limit the groups that the provider sends"
        )
    return groups


def _find_claim(claims: Mapping[str, Any], name: str) -> Any:
    """Return a claim by its name or by a path such as realm_access.roles; None if it's missing."""
    if name in claims:
        return claims[name]
    value: Any = claims
    for part in name.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    return value


class ProviderDown(Exception):
    """The provider can't be reached, or its response is invalid. The message is for the log."""


@dataclass(frozen=True, slots=True)
class Flow:
    """A sign-in in progress. It's stored in a cookie, so only this browser knows its secrets."""

    after: str
    state: str = field(default_factory=lambda: secrets.token_urlsafe(32))
    nonce: str = field(default_factory=lambda: secrets.token_urlsafe(32))
    verifier: str = field(default_factory=lambda: secrets.token_urlsafe(48))
    at: int = field(default_factory=lambda: int(time.time()))
    adds_groups_scope: bool = False
    """Whether zkdash requests the scope for groups although it isn't configured."""

    def to_cookie(self) -> str:
        return base64.urlsafe_b64encode(orjson.dumps(asdict(self))).decode()

    @classmethod
    def from_cookie(cls, text: str) -> Flow:
        """Read a flow from its cookie. Raises SignInRejected if it's invalid or too old."""
        try:
            flow = cls(**orjson.loads(base64.urlsafe_b64decode(text)))
            is_fresh = 0 <= time.time() - flow.at < SIGN_IN_TIMEOUT_S
        except ValueError, TypeError, binascii.Error:
            raise SignInRejected("this browser didn't start the sign-in, or it has expired") from None
        if not is_fresh:
            raise SignInRejected("the sign-in took too long")
        return flow


def check_response(query: Mapping[str, str], flow: Flow) -> None:
    """Raise SignInRejected unless the response belongs to this sign-in and has a code."""
    if not hmac.compare_digest(query.get("state", "").encode(), flow.state.encode()):
        raise SignInRejected("the state belongs to another browser")
    if query.get("error"):
        raise _read_error(query, "the provider says")
    if not query.get("code"):
        raise SignInRejected("the response has no code")


def _read_error(response: Mapping[str, Any], introduction: str) -> SignInRejected:
    """Return the exception for an error response (RFC 6749, sections 4.1.2.1 and 5.2)."""
    code = response.get("error", "")
    description = response.get("error_description")
    text = f"{code} ({description})" if description else f"{code}"
    message = f"{introduction} {''.join(filter(str.isprintable, text[:MAX_ERROR_CHARS]))}"

    # Not all providers say invalid_scope. A plain access_denied doesn't count, because the user may have declined.
    names_scope_or_policy = "scope" in text.lower() or "policy" in text.lower()
    if names_scope_or_policy or code in ("invalid_request", "unauthorized_client"):
        return ScopeRefused(message)
    return SignInRejected(message)


def _read_refresh_error(response: Mapping[str, Any]) -> Exception:
    code = _read_text(response, "error")
    is_refused_by_dex = code == "invalid_request" and _DEX_REFUSAL.search(_read_text(response, "error_description"))
    if code in SESSION_ENDING_ERRORS or is_refused_by_dex:
        return SessionEnded(code)
    return ProviderDown(f"{_read_error({'error': code}, 'it refuses to refresh sessions:')}")


def _read_code_error(response: Mapping[str, Any]) -> Exception:
    # Its description isn't logged, because it may repeat the code or the client secret.
    return _read_error({"error": response.get("error", "")}, "the provider rejected the code:")


def _read_text(response: Mapping[str, Any], name: str) -> str:
    value = response.get(name)
    return value if isinstance(value, str) else ""


def _add_query(endpoint: str, query: Mapping[str, str]) -> str:
    return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(query)}"


class Provider:
    """An OpenID provider. All methods raise ProviderDown."""

    def __init__(self, config: OidcConfig) -> None:
        self.config = config
        self._cache = TimedCache[dict[str, Any]]()
        self._keys: KeySet | None = None
        self._keys_fetched_at = 0.0

    async def can_add_groups_scope(self) -> bool:
        """Return whether the provider offers a scope for groups that the configured scopes lack."""
        if not self.config.groups_claim or GROUPS_SCOPE in self.config.scopes.split():
            return False
        offered = (await self._get_metadata()).get("scopes_supported")
        return isinstance(offered, list) and GROUPS_SCOPE in offered

    async def build_sign_in_url(self, flow: Flow, redirect_uri: str) -> str:
        """Return the URL where the browser signs in."""
        metadata = await self._get_metadata()
        challenge = base64.urlsafe_b64encode(hashlib.sha256(flow.verifier.encode()).digest()).rstrip(b"=").decode()
        query = {
            "response_type": "code",
            "client_id": self.config.client_id,
            "redirect_uri": redirect_uri,
            "scope": f"{self.config.scopes} {GROUPS_SCOPE}" if flow.adds_groups_scope else self.config.scopes,
            "state": flow.state,
            "nonce": flow.nonce,
            "code_challenge": challenge,
            "code_challenge_method": "S256",
        }

        scopes = query["scope"].split()
        if metadata["issuer"] == GOOGLE_ISSUER and OFFLINE_SCOPE in scopes:
            # Google refuses this scope, and only issues a refresh token when it has asked the user.
            scopes.remove(OFFLINE_SCOPE)
            query |= {"scope": " ".join(scopes), "access_type": "offline", "prompt": "consent"}
        return _add_query(metadata["authorization_endpoint"], query)

    async def build_sign_out_url(self, tokens: ProviderTokens) -> str:
        """Return the URL where the browser signs out (RP-Initiated Logout 1.0); empty if the provider has none.

        It doesn't lead back to zkdash, because providers refuse to sign out if such a URL isn't registered.
        """
        endpoint = (await self._get_metadata()).get("end_session_endpoint")
        if not _is_secure_url(endpoint):
            return ""
        query = {"client_id": self.config.client_id}
        if len(tokens.id_token) <= MAX_ID_TOKEN_HINT_CHARS:
            query["id_token_hint"] = tokens.id_token
        return _add_query(f"{endpoint}", query)

    async def complete_sign_in(
        self, query: Mapping[str, str], flow: Flow, redirect_uri: str, *, needs_groups: bool = True
    ) -> SignIn:
        """Return the user who signed in. Call `check_response` first. Raises SignInRejected."""
        metadata = await self._get_metadata()
        if query.get("iss", metadata["issuer"]) != metadata["issuer"]:
            raise SignInRejected("the response came from another provider")

        tokens = await self._exchange_code_for_tokens(query["code"], flow, redirect_uri)
        claims = await self._verify_with_current_keys(tokens.get("id_token"), flow.nonce)
        subject = f"{claims['sub']}"
        if not subject or not subject.isprintable():
            raise SignInRejected("the ID token has an invalid subject")

        claims = await self._complete_claims(claims, tokens.get("access_token", ""), needs_groups=needs_groups)
        identity = read_identity(claims, self.config)
        issued = ProviderTokens(subject, tokens["id_token"], _read_text(tokens, "refresh_token"))
        return SignIn(identity.name, identity.groups, issued)

    async def refresh(self, tokens: ProviderTokens) -> Refresh:
        """Use a refresh token, which may only work once. Raises SessionEnded."""
        form = {"grant_type": "refresh_token", "refresh_token": tokens.refresh_token}
        response = await self._request_tokens(form, _read_refresh_error, REFRESH_TIMEOUT_S)

        id_token = _read_text(response, "id_token")
        refresh_token = _read_text(response, "refresh_token") or tokens.refresh_token
        new_tokens = replace(tokens, id_token=id_token or tokens.id_token, refresh_token=refresh_token)
        return Refresh(new_tokens, id_token, _read_text(response, "access_token"))

    async def read_refreshed_identity(self, refresh: Refresh, *, needs_groups: bool) -> Identity | None:
        """Return the user's current name and groups; None if the provider doesn't say. Raises SignInRejected."""
        claims = {"sub": refresh.tokens.subject}
        if refresh.id_token:
            claims = await self._verify_with_current_keys(refresh.id_token, nonce=None)
        if f"{claims['sub']}" != refresh.tokens.subject:
            raise SignInRejected("the ID token belongs to another user")

        claims = await self._complete_claims(claims, refresh.access_token, needs_groups=needs_groups)
        if _find_claim(claims, self.config.user_claim) is None:
            return None
        identity = read_identity(claims, self.config)
        # Keycloak leaves out an empty list of groups. But without an ID token, they may just not be in the userinfo.
        return None if identity.groups is None and not refresh.id_token else identity

    async def _complete_claims(
        self, claims: dict[str, Any], access_token: str, *, needs_groups: bool
    ) -> dict[str, Any]:
        """Like `_complete_from_userinfo`, but that endpoint may fail if no needed claim is missing."""
        try:
            claims = await self._complete_from_userinfo(claims, access_token)
        except ProviderDown as error:
            needed_claims = [self.config.user_claim]
            if needs_groups and self.config.groups_claim:
                needed_claims.append(self.config.groups_claim)
            for name in needed_claims:
                if _find_claim(claims, name) is None:
                    raise ProviderDown(f"the ID token has no {name} claim, and userinfo failed: {error}") from None
            _warn_of_failed_userinfo(error=f"{error}")
        return claims

    async def _complete_from_userinfo(self, claims: dict[str, Any], access_token: str) -> dict[str, Any]:
        """Return an ID token's claims. Those that are missing or empty there come from the userinfo endpoint."""
        used_claims = [name for name in (self.config.user_claim, self.config.groups_claim) if name]
        if self.config.user_claim == "email":
            used_claims.append("email_verified")
        missing_claims = [name for name in used_claims if _find_claim(claims, name) in (None, "", [])]
        endpoint = (await self._get_metadata()).get("userinfo_endpoint")
        if not missing_claims or endpoint is None:
            return claims

        userinfo = await self._request_json(endpoint, authorization=f"Bearer {access_token}")
        if "sub" not in userinfo:
            raise ProviderDown("the response names no user")
        if userinfo["sub"] != claims["sub"]:
            raise SignInRejected("the userinfo belongs to another user")

        completed = userinfo | claims
        for name in missing_claims:
            if (value := _find_claim(userinfo, name)) is not None:
                completed[name] = value
        return completed

    async def _exchange_code_for_tokens(self, code: str, flow: Flow, redirect_uri: str) -> dict[str, Any]:
        form = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": redirect_uri,
            "code_verifier": flow.verifier,
        }
        return await self._request_tokens(form, _read_code_error, TIMEOUT_S)

    async def _request_tokens(self, form: dict[str, str], read_error: _ReadError, timeout_s: float) -> dict[str, Any]:
        metadata = await self._get_metadata()
        config = self.config
        authorization = ""
        methods = metadata.get("token_endpoint_auth_methods_supported", ["client_secret_basic"])
        if config.client_secret and "client_secret_basic" in methods:
            # The client may only identify itself in one way (RFC 6749, section 2.3), and Okta insists on it.
            authorization = aiohttp.encode_basic_auth(
                quote(config.client_id, safe=""), quote(config.client_secret, safe="")
            )
        else:
            form["client_id"] = config.client_id
            if config.client_secret:
                form["client_secret"] = config.client_secret
        return await self._request_json(
            metadata["token_endpoint"],
            form=form,
            authorization=authorization,
            read_error=read_error,
            timeout_s=timeout_s,
        )

    async def _verify_with_current_keys(self, id_token: object, nonce: str | None) -> dict[str, Any]:
        """Return the claims of an ID token after checking its issuer, audience, nonce and times."""
        if not isinstance(id_token, str):
            raise SignInRejected("the response has no ID token")
        issuer = (await self._get_metadata())["issuer"]
        keys = self._keys or await self._fetch_keys()
        try:
            return verify_id_token(id_token, keys, issuer, self.config.client_id, nonce)
        except UnknownKey as error:
            if time.monotonic() - self._keys_fetched_at < KEYS_MIN_INTERVAL_S:
                raise SignInRejected(str(error)) from None
        return verify_id_token(id_token, await self._fetch_keys(), issuer, self.config.client_id, nonce)

    async def _fetch_keys(self) -> KeySet:
        """Fetch the provider's current keys (RFC 7517). Those of unknown types and curves are ignored."""
        from joserfc.errors import JoseError
        from joserfc.jwk import JWKRegistry, KeySet

        key_set = await self._request_json((await self._get_metadata())["jwks_uri"])
        keys = []
        if isinstance(key_set.get("keys"), list):
            for key in key_set["keys"]:
                with contextlib.suppress(JoseError, ValueError, KeyError, TypeError):
                    keys.append(JWKRegistry.import_key(key))
        if not keys:
            raise ProviderDown("its keys can't be read")

        self._keys = KeySet(keys)
        self._keys_fetched_at = time.monotonic()
        return self._keys

    async def _get_metadata(self) -> dict[str, Any]:
        """Return the provider's metadata (OpenID Connect Discovery 1.0). Simultaneous callers share one request."""
        return await self._cache.get("metadata", self._fetch_metadata, METADATA_TTL_S)

    async def _fetch_metadata(self) -> dict[str, Any]:
        metadata = await self._request_json(f"{self.config.issuer.rstrip('/')}/.well-known/openid-configuration")
        if str(metadata.get("issuer", "")).rstrip("/") != self.config.issuer.rstrip("/"):
            raise ProviderDown("its metadata names another issuer")

        endpoints = ["authorization_endpoint", "token_endpoint", "jwks_uri"]
        if metadata.get("userinfo_endpoint") is not None:
            endpoints.append("userinfo_endpoint")
        for name in endpoints:
            if not _is_secure_url(metadata.get(name)):
                raise ProviderDown(f"its {name} is missing, or not https")
        return metadata

    async def _request_json(
        self,
        url: str,
        *,
        form: dict[str, str] | None = None,
        authorization: str = "",
        read_error: _ReadError | None = None,
        timeout_s: float | None = None,
    ) -> dict[str, Any]:
        headers = {"Accept": "application/json"}
        if authorization:
            headers["Authorization"] = authorization

        timeout = aiohttp.ClientTimeout(total=timeout_s or TIMEOUT_S)
        try:
            async with (
                aiohttp.ClientSession(timeout=timeout) as session,
                session.request(
                    "GET" if form is None else "POST",
                    url,
                    data=form,
                    headers=headers,
                    allow_redirects=form is None,
                    proxy=find_proxy(url),
                    ssl=await get_https_context(),
                ) as final_response,
            ):
                if not all(_is_secure_url(f"{response.url}") for response in (*final_response.history, final_response)):
                    raise ProviderDown(f"{urlsplit(url).netloc} redirects to a non-HTTPS URL")
                body = await read_body(final_response, MAX_RESPONSE_BYTES)
                status = final_response.status
        except (aiohttp.ClientError, TimeoutError, ValueError) as error:
            raise ProviderDown(f"{urlsplit(url).netloc}: {str(error) or type(error).__name__}") from None

        content = None
        with contextlib.suppress(ValueError):
            content = orjson.loads(body)
        if not isinstance(content, dict):
            raise ProviderDown(f"{urlsplit(url).netloc} returned HTTP {status} without a JSON object")
        if read_error is not None and 400 <= status < 500:
            raise read_error(content)
        if status != 200:
            raise ProviderDown(f"{urlsplit(url).netloc} returned HTTP {status}")
        return content


def _is_secure_url(url: object) -> bool:
    """Return whether requests to this URL are encrypted or stay on this machine."""
    if not isinstance(url, str):
        return False
    parts = urlsplit(url)
    return parts.scheme == "https" or (parts.scheme == "http" and is_loopback(parts.hostname or ""))


def verify_id_token(id_token: str, keys: KeySet, issuer: str, client_id: str, nonce: str | None) -> dict[str, Any]:
    """Return the claims of a valid ID token. One from a refresh needs no `nonce`. Raises SignInRejected."""
    from joserfc import jwt
    from joserfc.errors import JoseError

    registry = jwt.JWTClaimsRegistry(
        leeway=CLOCK_SKEW_LEEWAY_S,
        iss={"essential": True, "values": [issuer, ISSUER_ALIASES.get(issuer, issuer)]},
        aud={"essential": True, "value": client_id},
        nonce={"essential": False} if nonce is None else {"essential": True, "value": nonce},
        exp={"essential": True},
        iat={"essential": True},
        sub={"essential": True},
    )
    try:
        claims = _read_signed_claims(id_token, keys)
        registry.validate(claims)
    except (JoseError, ValueError, TypeError) as error:
        raise SignInRejected(f"the ID token is invalid: {error}") from None

    has_several_audiences = isinstance(claims["aud"], list) and len(claims["aud"]) > 1
    authorized_party = claims.get("azp", None if has_several_audiences else client_id)
    if authorized_party != client_id:
        raise SignInRejected("the ID token was issued for another client")
    return claims


def _read_signed_claims(id_token: str, keys: KeySet) -> dict[str, Any]:
    """Return the claims of a token that one of the keys has signed. Raises UnknownKey and joserfc's errors."""
    from joserfc import errors, jws, jwt

    # Unknown fields in the header are ignored unless it lists them as critical (RFC 7515, section 4).
    registry = jws.JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
    registry.max_header_length = MAX_TOKEN_HEADER_BYTES
    key_id = jws.extract_compact(id_token.encode(), registry=registry).headers().get("kid")

    wrong_key_errors = (
        errors.BadSignatureError,
        errors.InvalidKeyTypeError,
        errors.InvalidKeyCurveError,
        errors.KeyParameterError,
    )
    for key in keys:
        if key_id in (None, key.kid):  # a token needn't name its key, and several keys may have the same id
            with contextlib.suppress(*wrong_key_errors):
                return jwt.decode(id_token, key, registry=registry).claims
    raise UnknownKey("the ID token is signed by an unknown key")
