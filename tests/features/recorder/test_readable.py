"""Which values of an observer are withheld, and how often a server is asked."""

from zkdash.features.recorder.readable import ReadableZnodes
from zkdash.zookeeper.observer import OPEN_TO_ALL, Transaction, WriteKind, ZnodeWrite


def create(path, readers):
    return ZnodeWrite(WriteKind.CREATE, path, b"value", readers=readers)


def write(path):
    return ZnodeWrite(WriteKind.SET, path, b"value")


def set_acl(path, readers):
    return ZnodeWrite(WriteKind.ACL, path, b"value", readers=readers)


async def judge(znodes, answers, *writes):
    """Return whether each write has kept its value, and what the server was asked."""
    asked = []

    async def ask(paths):
        asked.extend(paths)
        return {path: answers[path] for path in paths if path in answers}

    transactions = [Transaction(1, 1, 1, (each,), 1) for each in writes]
    return [each.writes[0].value is not None for each in await znodes.withhold_denied(transactions, ask)], asked


async def test_open_and_read_znodes_cost_no_request():
    znodes = ReadableZnodes()
    znodes.note_readable(["/read"])
    assert await judge(znodes, {}, create("/a", OPEN_TO_ALL), write("/a"), write("/read")) == ([True] * 3, [])


async def test_server_is_asked_once_for_each_acl_and_each_unknown_znode():
    znodes, answers = ReadableZnodes(), {"/ours": True, "/theirs": False, "/old": True}
    first = create("/ours", b"ours"), create("/theirs", b"theirs"), write("/old")
    assert await judge(znodes, answers, *first) == ([True, False, True], [*answers])

    later = create("/b", b"ours"), create("/c", b"theirs"), write("/old"), set_acl("/old", b"theirs"), write("/old")
    assert await judge(znodes, {}, *later) == ([True, False, True, False, False], [])


async def test_later_acl_says_nothing_about_an_earlier_value():
    writes = write("/a"), set_acl("/a", b"ours"), write("/a")
    assert await judge(ReadableZnodes(), {"/a": True}, *writes) == ([False, True, True], ["/a"])


async def test_value_is_withheld_if_its_znode_is_gone_but_the_next_one_is_asked_for():
    znodes = ReadableZnodes()
    assert await judge(znodes, {}, create("/gone", b"ours")) == ([False], ["/gone"])
    assert await judge(znodes, {"/b": True}, create("/b", b"ours")) == ([True], ["/b"])
