"""Finding a Java and a ZooKeeper, and fetching ZooKeeper's jars where there is none."""

from __future__ import annotations

import hashlib
import threading
import urllib.request
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from jgo.maven import _core as jgo

from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.common import StartError
from zkdash.demo import free_port, installation, jars
from zkdash.demo.installation import find_zookeeper
from zkdash.demo.jars import Jar, fetch_jars

CONTENT = b"PK classes"
JAR = Jar("org.example", "server", "1.0", hashlib.sha256(CONTENT).hexdigest())


def write_program(file: Path, exit_code: int = 0) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"#!/bin/sh\nexit {exit_code}\n")
    file.chmod(0o755)
    return file


@pytest.fixture
def no_zookeeper(tmp_path, monkeypatch):
    monkeypatch.delenv("ZOOKEEPER_HOME", raising=False)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(installation, "DEBIAN_JARS", tmp_path)


@pytest.fixture
def programs(no_zookeeper, tmp_path, monkeypatch):
    """The only directory on the PATH of a machine without Java and ZooKeeper."""
    monkeypatch.delenv("JAVA_HOME", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setattr(installation, "HOMEBREW_JAVAS", (str(tmp_path / "opt/openjdk/bin/java"),))
    return tmp_path / "bin"


@pytest.fixture
def published(no_zookeeper, tmp_path, monkeypatch):
    """The file of JAR in a Maven repository on this machine."""
    file = tmp_path / "repository/org/example/server/1.0/server-1.0.jar"
    file.parent.mkdir(parents=True)
    file.write_bytes(CONTENT)
    monkeypatch.setattr(jars, "list_pinned_jars", lambda: [JAR])
    monkeypatch.setenv("no_proxy", "127.0.0.1")

    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path / "repository")
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        monkeypatch.setitem(jgo.DEFAULT_REMOTE_REPOS, "central", f"http://127.0.0.1:{server.server_port}")
        yield file
        server.shutdown()


@pytest.mark.parametrize(("package_manager", "command"), installation.INSTALL_JAVA_BY_PACKAGE_MANAGER.items())
def test_missing_java_is_reported_with_this_systems_command(programs, package_manager, command):
    write_program(programs / package_manager)
    with pytest.raises(StartError, match=f"ZooKeeper needs Java.* run: {command}$"):
        find_zookeeper()


def test_homebrews_java_and_zookeeper_are_found_behind_the_placeholder_of_macos(programs, tmp_path):
    write_program(programs / "java", exit_code=1)
    java = write_program(tmp_path / "opt/openjdk/bin/java")
    jar = write_program(tmp_path / "Cellar/zookeeper/3.9.2/libexec/lib/zookeeper-3.9.2.jar")
    (programs / "zkServer").symlink_to(write_program(tmp_path / "Cellar/zookeeper/3.9.2/bin/zkServer"))

    assert find_zookeeper() == installation.Installation(str(java), str(jar))


def test_release_is_found_on_the_path_and_by_its_home(programs, tmp_path, monkeypatch):
    write_program(programs / "java")
    write_program(programs / "zkServer.sh")
    on_path = write_program(tmp_path / "lib/zookeeper-3.9.5.jar")
    assert find_zookeeper().classpath == str(on_path)

    in_home = write_program(tmp_path / "home/zookeeper-3.4.14.jar")
    monkeypatch.setenv("ZOOKEEPER_HOME", str(in_home.parent))
    assert find_zookeeper().classpath == str(in_home)


def test_zookeeper_home_without_jars_is_an_error(programs, tmp_path, monkeypatch):
    write_program(programs / "java")
    monkeypatch.setenv("ZOOKEEPER_HOME", str(tmp_path))
    with pytest.raises(StartError, match=r"ZOOKEEPER_HOME=.* has no zookeeper-\*\.jar"):
        find_zookeeper()


def test_jars_are_fetched_once(published):
    (cached,) = fetch_jars()
    assert cached.read_bytes() == CONTENT

    published.unlink()
    assert fetch_jars() == [cached]


def test_damaged_jar_in_the_cache_is_fetched_again(published):
    (cached,) = fetch_jars()
    cached.write_bytes(CONTENT[:3])

    fetch_jars()
    assert cached.read_bytes() == CONTENT


def test_jar_with_another_checksum_is_refused_and_not_kept(published, tmp_path):
    published.write_bytes(b"something else")
    with pytest.raises(StartError, match=r"server-1\.0\.jar .* has the wrong checksum"):
        fetch_jars()
    assert list((tmp_path / "cache/zkdash/jars").iterdir()) == []


def test_unreachable_repository_names_the_cause_and_the_way_out(published, monkeypatch):
    monkeypatch.setitem(jgo.DEFAULT_REMOTE_REPOS, "central", f"http://127.0.0.1:{free_port()}")
    with pytest.raises(StartError, match=r"\(Connection refused\).* or set ZOOKEEPER_HOME"):
        fetch_jars()


def test_unusable_cache_names_the_variable(published, tmp_path):
    (tmp_path / "cache").touch()
    with pytest.raises(StartError, match="Set XDG_CACHE_HOME"):
        fetch_jars()


@pytest.mark.long
def test_pinned_jars_run_a_server_with_its_admin_server(no_zookeeper, tmp_path, monkeypatch):
    monkeypatch.setattr(installation, "find_classpath_in_release", lambda _home: "")

    with ZooKeeperServer(tmp_path / "server", admin=True) as server:
        assert server.installation.classpath.startswith(str(tmp_path / "cache"))
        with urllib.request.urlopen(f"{server.admin_url}/srvr") as response:  # noqa: S310 - http
            assert b'"standalone"' in response.read()
