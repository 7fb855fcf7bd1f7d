"""Descriptions of a znode's stat."""

from kazoo.protocol.states import ZnodeStat

from zkdash.znodes.stat import Zxid, describe_kind, split_zxid

PLAIN = ZnodeStat(
    czxid=0x1_0000_0002,
    mzxid=0x2_0000_0010,
    ctime=1_700_000_000_000,
    mtime=1_700_000_001_000,
    version=3,
    cversion=1,
    aversion=0,
    ephemeralOwner=0,
    dataLength=1,
    numChildren=20_000,
    pzxid=0x2_0000_0011,
)


def test_only_znodes_with_an_owner_are_ephemeral() -> None:
    kinds = [
        describe_kind(PLAIN._replace(ephemeralOwner=owner))
        for owner in (0, 0x1000_0A5B_C3D0_0001, -0x7FFF_FFFF_FFFF_FF00)
    ]
    assert kinds == ["persistent", "ephemeral", "ephemeral"]


def test_negative_zxid_is_converted_to_unsigned() -> None:
    assert split_zxid(-1) == Zxid("0xffffffffffffffff", 0xFFFF_FFFF, 0xFFFF_FFFF)
