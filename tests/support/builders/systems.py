"""Znodes captured from 15 real systems, with newly generated private keys."""

from __future__ import annotations

import base64
import json
from functools import cache
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

FILE = Path(__file__).parents[2] / "data" / "znodes_of_systems.jsonl"
"""One znode in each line: its path, and its data as `text` or `base64`. Private keys are the word EXAMPLE."""
YARN = "/rmstore/ZKRMStateRoot"
YARN_KEY = f"{YARN}/ProxyCARoot/caPrivateKey"
SECRETS = {
    "/asab/auth/internal_auth_private.key": b"EXAMPLE-this-is-where-the-private-part-stands",
    "/clickhouse/task_queue/ddl/query-0000000001": b"mysql-pw-1",
    "/clickhouse/task_queue/ddl/query-0000000002": b"url-pw-2",
    "/kafka/config/brokers/1": b"encryptedPassword:Tv3yhJlC",
    "/kafka/config/users/alice": b"tY/gFTPH9a8vWvLqJaCE",
    "/kafka/config/users/bob": b"kQ88oTPbEPVRqn",
    "/solr/security.json": b"Ndd7LKvVBAaZIF0QAVi1ekCfAJXr1GGfLtRUXhgrFDU",
    f"{YARN}/AMRMTokenSecretManagerRoot": b"\xc6\xe2\xc7\xd2\x02\x89-\xfa",
    f"{YARN}/RMDTSecretManagerRoot/RMDTMasterKeysRoot/DelegationKey_1": b"EXAMPLE",
    f"{YARN}/RMDTSecretManagerRoot/RMDTMasterKeysRoot/DelegationKey_2": b"EXAMPLE",
}
"""A part of each znode's data that must be masked. The private key of YARN's proxy must be hidden as a whole."""


@cache
def znodes_of_systems() -> dict[str, bytes]:
    """Return the data of all znodes by path."""
    rows = [json.loads(line) for line in FILE.read_text().splitlines()]
    found = {row["path"]: row["text"].encode() if "text" in row else base64.b64decode(row["base64"]) for row in rows}
    key = rsa.generate_private_key(65537, 2048)
    return found | {YARN_KEY: key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())}
