"""The users file, the `zkdash user` command, and the [access] section."""

from __future__ import annotations

import asyncio
import io
import re
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from tests.support.website.signed import by_password, quick_hash, user
from zkdash.access.passwords import HASHER, Users
from zkdash.cli.program import main
from zkdash.config.access import OidcConfig, read_users, write_users

GRANT = "[grant:all]\nusers = *\n"


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


@pytest.fixture
def typed(monkeypatch: pytest.MonkeyPatch) -> Callable[[str], None]:
    return lambda text: monkeypatch.setattr("sys.stdin", io.StringIO(text))


@pytest.mark.gate
def test_user_command_adds_and_removes_users(
    tmp_path: Path, typed: Callable[[str], None], capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "zkdash.conf").write_text("[access]\nsign_in = basic\nusers_file = users\n")
    file, path = ["-c", f"{tmp_path}/zkdash.conf"], tmp_path / "users"
    typed("correct horse\n")
    assert main(["user", "add", "ada", "--groups", "ops,all", *file]) == 0
    assert capsys.readouterr().out == f"Created user ada in {path}.\n"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    (ada,) = read_users(path)
    assert (ada.name, ada.groups, HASHER.verify(ada.hash, "correct horse")) == ("ada", ("ops", "all"), True)
    typed("another horse\n")
    assert main(["user", "password", "ada", *file]) == 0
    assert HASHER.verify(read_users(path)[0].hash, "another horse")
    assert main(["user", "groups", "ada", *file]) == 0
    assert "ada is no longer in any group; previously: ops,all" in capsys.readouterr().err
    assert main(["user", "list", *file]) == 0
    assert capsys.readouterr().out == "ada\n"
    assert main(["user", "remove", "ada", *file]) == 0
    assert read_users(path) == ()
    assert list(tmp_path.glob(".users*")) == []


@pytest.mark.parametrize(
    ("arguments", "password", "message"),
    [
        (["add", "ada"], "correct horse", "ada already exists; to change the password: zkdash user password ada"),
        (["add", "a:b"], "correct horse", "a username must have 1 to 100 letters, digits and . _ - + @"),
        (["add", "!eve"], "correct horse", "a username must have 1 to 100 letters, digits and . _ - + @"),
        (["add", "eve"], "short", "a password must have 8 to 1024 characters"),
        (["add", "eve", "--groups", "a b"], "correct horse", "a b isn't a valid group name"),
        (["add", "ADA"], "correct horse", "ada already exists"),
        (["password", "eve"], "correct horse", "user eve not found"),
        (["remove", "eve"], "", "user eve not found"),
    ],
)
def test_user_command_rejects_invalid_input(
    tmp_path: Path, typed: Callable[[str], None], capsys: pytest.CaptureFixture[str], arguments: list[str],
    password: str, message: str,
) -> None:  # fmt: skip
    path = tmp_path / "users"
    write_users(path, [user("ada")])
    typed(password)
    assert main(["user", *arguments, "--file", f"{path}"]) == 1
    assert message in capsys.readouterr().err
    assert [each.name for each in read_users(path)] == ["ada"]


def test_stored_name_that_no_new_user_may_have_is_still_managed(tmp_path: Path, typed: Callable[[str], None]) -> None:
    path = tmp_path / "users"
    write_users(path, [user("o'neil")])
    typed("another horse\n")
    for action in (["password"], ["groups", "--groups", "ops"]):
        assert main(["user", *action, "o'neil", "--file", f"{path}"]) == 0
    (changed,) = read_users(path)
    assert (changed.groups, HASHER.verify(changed.hash, "another horse")) == (("ops",), True)

    assert main(["user", "remove", "o'neil", "--file", f"{path}"]) == 0
    assert read_users(path) == ()


def test_user_command_says_where_it_has_looked(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("ASAB_CONFIG", "STATE_DIRECTORY", "XDG_STATE_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    assert main(["user", "password", "ada"]) == 1
    assert re.search(f"looked in: {tmp_path}/.*zkdash.sign-in.ini\n.*as zkdash's user", capsys.readouterr().err)

    assert main(["user", "password", "ada", "--file", f"{tmp_path}/users"]) == 1
    assert f"user ada not found in {tmp_path}/users" in capsys.readouterr().err
    assert main(["user"]) in (0, 2)


@pytest.mark.parametrize(
    ("text", "mode", "message"),
    [
        ("ada\n", 0o600, "line 1 is not NAME:HASH or NAME:HASH:GROUP,GROUP, as zkdash user add writes it"),
        ("# users\nada:secret\n", 0o600, "line 2 is not NAME:HASH"),
        ("a b:$argon2id$\n", 0o600, "line 1 is not NAME:HASH"),
        ("", 0o644, "other users can read or write it: chmod 600"),
        ("", 0o660, "other users can read or write it: chmod 600"),
        (None, 0o600, "the file doesn't exist; create it with: zkdash user add NAME -c FILE"),
    ],
)
def test_invalid_users_files_are_rejected(
    configured: Configured, tmp_path: Path, text: str | None, mode: int, message: str
) -> None:
    if text is not None:
        (tmp_path / "users").write_text(text)
        (tmp_path / "users").chmod(mode)
    line = configured.error(f"[access]\nsign_in = basic\nusers_file = users\n{GRANT}")
    assert message in line
    assert "secret" not in line


def test_users_file_may_have_quotes_and_comments(tmp_path: Path) -> None:
    path = tmp_path / "users"
    write_users(path, [user("ada"), user("bob")])
    ada, bob = path.read_text().splitlines()
    path.write_text(f'# ours: all\r\n"ada":{ada[4:]}:"Domain Admins"; \'ops\'  # since May\r\n\r\n{bob}\xa0\r\n')
    assert [(each.name, each.groups) for each in read_users(path)] == [("ada", ("Domain Admins", "ops")), ("bob", ())]
    write_users(path, [user("bob"), user("eve")])
    assert [line.partition(":")[0] for line in path.read_text().splitlines()] == ["# ours", "", "bob", "eve"]


def test_duplicate_user_name_is_an_error(tmp_path: Path) -> None:
    path = tmp_path / "users"
    write_users(path, [user("ada")])
    path.write_text(2 * path.read_text())
    with pytest.raises(ValueError, match="line 2: this name is listed twice"):
        read_users(path)


async def test_users_whose_names_differ_only_by_case_are_told_apart(tmp_path: Path) -> None:
    config = by_password(tmp_path, user("ada"), user("Ada"), user("Bob")).with_users(read_users(tmp_path / "users"))
    users = Users()
    users.apply_config(config)
    assert [users.get(name) and users.get(name).name for name in ("ada", "Ada", "ADA", "BOB")] == [  # type: ignore[union-attr]
        "ada",
        "Ada",
        None,
        "Bob",
    ]


@pytest.mark.gate
def test_user_command_keeps_owner_mode_and_links_of_the_file(
    tmp_path: Path, typed: Callable[[str], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    real, link = tmp_path / "shared/users", tmp_path / "users"
    real.parent.mkdir()
    write_users(real, [user("ada"), user("Ada")])
    real.chmod(0o640)
    link.symlink_to(real)
    owners: list[tuple[int, int]] = []
    monkeypatch.setattr("os.chown", lambda _path, owner, group: owners.append((owner, group)))
    typed("correct horse\n")
    assert main(["user", "add", "bob", "--file", str(link)]) == 0
    assert (link.is_symlink(), stat.S_IMODE(real.stat().st_mode)) == (True, 0o640)
    assert owners == [(real.stat().st_uid, real.stat().st_gid)]
    assert [each.name for each in read_users(real)] == ["ada", "Ada", "bob"]


async def test_second_look_at_a_changed_users_file_waits_for_the_new_users(tmp_path: Path) -> None:
    users = Users()
    users.apply_config(by_password(tmp_path, user("ada")))
    await users.reload_if_changed()
    write_users(tmp_path / "users", [user("bob")])
    first = asyncio.create_task(users.reload_if_changed())
    await asyncio.sleep(0)  # the first one is reading the file now
    assert not await users.reload_if_changed()
    assert (users.get("ada"), users.get("bob")) == (None, user("bob"))
    assert await first


def test_users_are_part_of_the_configuration(configured: Configured, tmp_path: Path) -> None:
    write_users(tmp_path / "users", [user("ada", "ops")])
    config = configured(f"[access]\nsign_in = basic\nusers_file = users\nidle = 1h\n{GRANT}").access
    assert (config.sign_in, config.idle_s, [each.name for each in config.users]) == ("basic", 3600, ["ada"])
    assert quick_hash("correct horse") not in repr(config)


def test_a_provider_is_configured(configured: Configured) -> None:
    text = f"""\
[access]
sign_in = oidc
issuer = https://sso.example/realms/ops
client_id = zkdash
client_secret = hidden
scopes = groups
{GRANT}"""
    oidc = configured(text).access.oidc
    assert oidc == OidcConfig("https://sso.example/realms/ops", "zkdash", "hidden", "openid groups")
    assert "hidden" not in repr(oidc)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("sign_in = password", "write none, basic, proxy or oidc"),
        ("sign_in = basic", "set the users file; zkdash user add NAME creates it"),
        ("sign_in = proxy", "set the proxy's addresses, such as 127.0.0.1"),
        ("proxy_addresses = everywhere", "write addresses or networks, such as 127.0.0.1, 10.0.0.0/8 or fd00::/8"),
        ("sign_in = oidc\nclient_id = x", "required with sign_in = oidc"),
        ("sign_in = oidc\nclient_id = x\nissuer = http://sso.example", "sign-in over the network requires TLS"),
        ("user_header = X User", "write a header's name, of letters (a to z), digits and -"),
        ("idle = 1s", "write a duration from"),
    ],
)
def test_invalid_access_options_are_reported(configured: Configured, text: str, said: str) -> None:
    assert said in configured.error(f"[access]\n{text}\n{GRANT}")


def test_sign_in_without_a_grant_is_an_error(configured: Configured) -> None:
    line = configured.error("[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n")
    assert line.endswith("no user has access yet: add a [grant:NAME] section with users or groups")


def test_sign_in_allows_a_public_address_and_excludes_anonymous_viewers(configured: Configured) -> None:
    access = f"[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n{GRANT}"
    assert configured(f"[web]\nlisten = 0.0.0.0:8080\n{access}").web.listen == (("0.0.0.0", 8080),)  # noqa: S104 - it is what is tested
    line = configured.error(f"[web]\nwithout_sign_in = anyone may look\n{access}")
    assert "remove it: it has no effect with [access] sign_in. " in line


def test_users_file_may_have_comments_and_spaces(tmp_path: Path) -> None:
    ada, bob = user("ada", "ops"), user("bob", "dev", "ZK admins")
    text = (
        f"\n# team\n  ada : {ada.hash} : ops  # the boss\r\nbob:{bob.hash}: dev; ZK admins,\neve:{bob.hash}  # soon\n"
    )
    path = tmp_path / "users"
    path.write_text(text)
    path.chmod(0o600)
    assert read_users(path) == (ada, bob, user("eve"))


@pytest.mark.parametrize("end", [0, -2, -10], ids=["empty", "in a group", "in the hash"])
async def test_unfinished_users_file_counts_only_after_a_while(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: int
) -> None:
    path = tmp_path / "users"
    config = by_password(tmp_path, user("ada", "ops"))
    users = Users()
    users.apply_config(config)
    await users.reload_if_changed()

    path.write_text(path.read_text()[:end])
    assert not await users.reload_if_changed()
    users.apply_config(config)
    assert "keeps the previous users" in users.trouble
    assert not await users.reload_if_changed()

    monkeypatch.setattr("zkdash.access.passwords.MAX_UNFINISHED_S", 0)
    assert await users.reload_if_changed()
    assert (users.all, users.trouble) == (read_users(path), "")


async def test_removed_users_are_gone_at_once_even_the_last(tmp_path: Path) -> None:
    path = tmp_path / "users"
    users = Users()
    users.apply_config(by_password(tmp_path, user("ada"), user("bob")))
    await users.reload_if_changed()

    path.write_text(path.read_text().splitlines()[0])
    await users.reload_if_changed()
    assert list(users.by_name) == ["ada"]

    assert main(["user", "remove", "ada", "--file", str(path)]) == 0
    await users.reload_if_changed()
    assert (users.all, users.trouble) == ((), "")
