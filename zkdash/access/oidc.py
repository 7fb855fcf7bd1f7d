"""Sign in with an OpenID provider: authorization code flow with PKCE and verified ID tokens."""

from __future__ import annotations

import base64
import binascii
import contextlib
import hashlib
import hmac
import secrets
import time
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode, urlsplit

import aiohttp
import orjson

from zkdash.alerts.notifiers.http import find_proxy
from zkdash.common.bodies import read_body
from zkdash.common.tasks import TimedCache
from zkdash.config.access import OidcConfig
from zkdash.config.values import is_loopback

if TYPE_CHECKING:
    from joserfc.jwk import KeySet

MAX_NAME_CHARS = 200
MAX_GROUPS = 500
TIMEOUT_S = 10.0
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


class SignInRejected(Exception):
    """The sign-in failed: the provider's response is invalid, expired, or meant for another client or browser."""


class UnusableClaims(SignInRejected):
    """The user has signed in, but what the provider says about them can't be used. The message is for the user."""


class UnknownKey(SignInRejected):
    """The ID token is signed with a key that isn't among the provider's last fetched keys."""


@dataclass(frozen=True, slots=True)
class Identity:
    """The name and groups of a user, from the provider."""

    name: str
    groups: tuple[str, ...]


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
        raise UnusableClaims(f"the provider sent no claim {config.user_claim}")
    if config.user_claim == "email" and claims.get("email_verified", True) not in (True, "true"):
        raise UnusableClaims("the provider has not verified this email address")
    return name.strip()


def _read_groups(claims: Mapping[str, Any], config: OidcConfig) -> tuple[str, ...]:
    value = _find_claim(claims, config.groups_claim)
    if isinstance(value, str):
        value = [value] if "=" in value else value.split(",")  # a name from LDAP may have commas
    names = value if isinstance(value, (list, dict)) else ()  # Zitadel sends an object whose keys are the roles
    groups = clean_group_names(name for name in names if isinstance(name, str) and name.isprintable())

    are_groups_omitted = value is None and (
        config.groups_claim in claims.get("_claim_names", ()) or "hasgroups" in claims
    )
    if config.groups_claim and (are_groups_omitted or len(groups) > MAX_GROUPS):
        raise UnusableClaims("you are in more groups than the provider sends, so an admin has to limit them for zkdash")
    return groups


def clean_group_names(names: Iterable[str]) -> tuple[str, ...]:
    """Return the names of a user's groups. Keycloak sends ops as /ops, which is returned as both."""
    groups = [name.strip() for name in names if name.strip()]
    without_slash = [group.removeprefix("/") for group in groups if group.startswith("/")]
    return tuple(dict.fromkeys(groups + without_slash))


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

    def to_cookie(self) -> str:
        return base64.urlsafe_b64encode(orjson.dumps(asdict(self))).decode()

    @classmethod
    def from_cookie(cls, text: str) -> Flow:
        """Read a flow from its cookie. Raises SignInRejected if it's invalid or too old."""
        try:
            flow = cls(**orjson.loads(base64.urlsafe_b64decode(text)))
            is_fresh = 0 <= time.time() - flow.at < SIGN_IN_TIMEOUT_S
        except (ValueError, TypeError, binascii.Error):
            raise SignInRejected("this browser didn't start the sign-in, or it has expired") from None
        if not is_fresh:
            raise SignInRejected("the sign-in took too long")
        return flow


def check_response(query: Mapping[str, str], flow: Flow) -> None:
    """Raise SignInRejected unless the response belongs to this sign-in and has a code."""
    if not hmac.compare_digest(query.get("state", "").encode(), flow.state.encode()):
        raise SignInRejected("the state belongs to another browser")
    if error := query.get("error"):
        raise SignInRejected(f"the provider says {''.join(filter(str.isprintable, error))[:100]}")
    if not query.get("code"):
        raise SignInRejected("the response has no code")


class Provider:
    """An OpenID provider. All methods raise ProviderDown."""

    def __init__(self, config: OidcConfig) -> None:
        self.config = config
        self._cache = TimedCache[dict[str, Any]]()
        self._keys: KeySet | None = None
        self._keys_fetched_at = 0.0

    async def build_sign_in_url(self, flow: Flow, redirect_uri: str) -> str:
        """Return the URL where the browser signs in."""
        metadata = await self._get_metadata()
        challenge = base64.urlsafe_b64encode(hashlib.sha256(flow.verifier.encode()).digest()).rstrip(b"=").decode()
        query = {
            "response_type": "code",
            "client_id": self.config.client_id,
            "redirect_uri": redirect_uri,
            "scope": self.config.scopes,
            "state": flow.state,
            "nonce": flow.nonce,
            "code_challenge": challenge,
            "code_challenge_method": "S256",
        }

        endpoint = metadata["authorization_endpoint"]
        return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(query)}"

    async def complete_sign_in(self, query: Mapping[str, str], flow: Flow, redirect_uri: str) -> Identity:
        """Return the user who signed in. Call `check_response` first. Raises SignInRejected."""
        metadata = await self._get_metadata()
        if query.get("iss", metadata["issuer"]) != metadata["issuer"]:
            raise SignInRejected("the response came from another provider")

        tokens = await self._exchange_code_for_tokens(query["code"], flow, redirect_uri)
        claims = await self._verify_with_current_keys(tokens.get("id_token"), flow.nonce)

        needed_claims = {self.config.user_claim, self.config.groups_claim}
        if any(_find_claim(claims, name) is None for name in needed_claims) and "userinfo_endpoint" in metadata:
            userinfo = await self._request_json(
                metadata["userinfo_endpoint"], authorization=f"Bearer {tokens.get('access_token', '')}"
            )
            if userinfo.get("sub") != claims["sub"]:
                raise SignInRejected("the userinfo belongs to another user")
            claims = userinfo | claims
        return read_identity(claims, self.config)

    async def _exchange_code_for_tokens(self, code: str, flow: Flow, redirect_uri: str) -> dict[str, Any]:
        metadata = await self._get_metadata()
        config = self.config
        form = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": redirect_uri,
            "code_verifier": flow.verifier,
        }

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
        return await self._request_json(metadata["token_endpoint"], form=form, authorization=authorization)

    async def _verify_with_current_keys(self, id_token: object, nonce: str) -> dict[str, Any]:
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
        if "userinfo_endpoint" in metadata:
            endpoints.append("userinfo_endpoint")
        for name in endpoints:
            if not _is_secure_url(metadata.get(name)):
                raise ProviderDown(f"its {name} is missing, or not https")
        return metadata

    async def _request_json(
        self, url: str, *, form: dict[str, str] | None = None, authorization: str = ""
    ) -> dict[str, Any]:
        headers = {"Accept": "application/json"}
        if authorization:
            headers["Authorization"] = authorization

        timeout = aiohttp.ClientTimeout(total=TIMEOUT_S)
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
                ) as final_response,
            ):
                if not all(_is_secure_url(f"{response.url}") for response in (*final_response.history, final_response)):
                    raise ProviderDown(f"{urlsplit(url).netloc} redirects to an address that is not https")
                body = await read_body(final_response, MAX_RESPONSE_BYTES)
                status = final_response.status
            content = orjson.loads(body)
        except (aiohttp.ClientError, TimeoutError, ValueError) as error:
            raise ProviderDown(f"{urlsplit(url).netloc}: {error or type(error).__name__}") from None

        if form is not None and 400 <= status < 500:
            reason = content.get("error") if isinstance(content, dict) else ""
            raise SignInRejected(f"the provider rejected the code: {reason}")
        if status != 200 or not isinstance(content, dict):
            raise ProviderDown(f"{urlsplit(url).netloc} answers {status}")
        return content


def _is_secure_url(url: object) -> bool:
    """Return whether requests to this URL are encrypted or stay on this machine."""
    if not isinstance(url, str):
        return False
    parts = urlsplit(url)
    return parts.scheme == "https" or (parts.scheme == "http" and is_loopback(parts.hostname or ""))


def verify_id_token(id_token: str, keys: KeySet, issuer: str, client_id: str, nonce: str) -> dict[str, Any]:
    """Return the claims of a valid ID token. Raises SignInRejected."""
    from joserfc import jwt
    from joserfc.errors import InvalidKeyIdError, JoseError

    registry = jwt.JWTClaimsRegistry(
        leeway=CLOCK_SKEW_LEEWAY_S,
        iss={"essential": True, "value": issuer},
        aud={"essential": True, "value": client_id},
        nonce={"essential": True, "value": nonce},
        exp={"essential": True},
        iat={"essential": True},
        sub={"essential": True},
    )
    try:
        claims = jwt.decode(id_token, keys, algorithms=ALGORITHMS).claims
        registry.validate(claims)
    except InvalidKeyIdError:
        raise UnknownKey("the ID token is signed by an unknown key") from None
    except (JoseError, ValueError, TypeError) as error:
        raise SignInRejected(f"the ID token is invalid: {error}") from None

    has_several_audiences = isinstance(claims["aud"], list) and len(claims["aud"]) > 1
    authorized_party = claims.get("azp", None if has_several_audiences else client_id)
    if authorized_party != client_id:
        raise SignInRejected("the ID token was issued for another client")
    return claims
