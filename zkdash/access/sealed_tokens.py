"""Encrypt a provider's tokens with the secret in the session's cookie, so that the database alone can't yield them."""

from __future__ import annotations

import base64
import hmac
import secrets

import orjson

from zkdash.access.oidc import ProviderTokens
from zkdash.config.access import OidcConfig

NONCE_BYTES = 12


def derive_key(cookie: str) -> bytes:
    """Return the key for a session. It can't be computed from the hash of the cookie that the store has."""
    return hmac.digest(cookie.encode(errors="replace"), b"zkdash: tokens of the provider", "sha256")


def seal_tokens(tokens: ProviderTokens, config: OidcConfig, key: bytes) -> str:
    """Return the tokens as encrypted text."""
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    nonce = secrets.token_bytes(NONCE_BYTES)
    return base64.b64encode(nonce + AESGCM(key).encrypt(nonce, orjson.dumps(tokens), _name_client(config))).decode()


def open_tokens(text: str, config: OidcConfig, key: bytes) -> ProviderTokens | None:
    """Return the sealed tokens; None if there are none, or if they are for another provider, which mustn't get them."""
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    try:
        sealed = base64.b64decode(text)
        content = AESGCM(key).decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], _name_client(config))
    except InvalidTag, ValueError:
        return None
    return ProviderTokens(**orjson.loads(content))


def _name_client(config: OidcConfig) -> bytes:
    return orjson.dumps([config.issuer.rstrip("/"), config.client_id])
