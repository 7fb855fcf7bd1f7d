"""Descriptions of access lists."""

import pytest
from kazoo.security import ACL, Id

from zkdash.znodes.stat import describe_acl


def entry(permissions: int, scheme: str, identity: str) -> str:
    return describe_acl([ACL(permissions, Id(scheme, identity))])[0].sentence


@pytest.mark.parametrize(
    ("permissions", "scheme", "identity", "sentence"),
    [
        (31, "world", "anyone", "Anyone can read, write, create children, delete children and administer."),
        (1, "world", "anyone", "Anyone can read."),
        (0, "world", "anyone", "Anyone has no permissions."),
        (17, "ip", "10.0.0.0/8", "Clients from 10.0.0.0/8 can read and administer."),
        (1, "sasl", "kafka", "SASL user “kafka” can read."),
        (2, "x509", "CN=a", "Clients with the certificate “CN=a” can write."),
        (1, "auth", "", "The session that set the ACL can read."),
        (1, "mine", "x", "“x” (scheme “mine”) can read."),
        (33, "world", "anyone", "Anyone can read and use the unknown permission 0x20."),
    ],
)
def test_acl_entry_is_described_in_a_sentence(permissions: int, scheme: str, identity: str, sentence: str) -> None:
    assert entry(permissions, scheme, identity) == sentence


@pytest.mark.parametrize("identity", ["ann:5xmCRqHiBRUoMPEEbA9DuT5FUME=", "a:n:n:5xmCRqHiBRUoMPEEbA9DuT5FUME=", "5xmC"])
def test_the_hash_of_a_password_is_never_shown(identity: str) -> None:
    shown = describe_acl([ACL(31, Id("digest", identity))])[0]
    assert "5xmC" not in f"{shown} {shown.sentence}"


def test_the_user_of_a_digest_is_shown() -> None:
    shown = describe_acl([ACL(1, Id("digest", "ann:hash"))])[0]
    assert shown.sentence == "Digest user “ann” can read."
    assert shown.id == "ann:(hidden)"
