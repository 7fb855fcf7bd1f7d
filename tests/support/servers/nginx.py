"""A real nginx in front of zkdash, with the configuration from docs/guides/proxy.md."""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.support.deadlines import patience_s
from tests.support.servers.certificates import self_signed
from tests.support.until import block_until

DOCS = Path(__file__).parents[3] / "docs/guides/proxy.md"
CONFIG = """\
{user}
daemon off;
pid {folder}/nginx.pid;
error_log stderr;
events {{}}
http {{
    access_log off;
    client_body_temp_path {folder};
    proxy_temp_path {folder};
    fastcgi_temp_path {folder};
    uwsgi_temp_path {folder};
    scgi_temp_path {folder};
{servers}
}}
"""


@contextmanager
def nginx(folder: Path, port: int, zkdash_port: int, changes: Mapping[str, str] | None = None) -> Iterator[None]:
    """Run nginx on 127.0.0.1:`port` with TLS, in front of a zkdash below /zkdash. `changes` replace its text."""
    folder.mkdir(parents=True, exist_ok=True)
    certificate, key = self_signed(folder)
    (documented,) = re.findall(r"```nginx\n(map .*?)```", DOCS.read_text(), re.DOTALL)
    for written, meant in (
        ("127.0.0.1:2180", f"127.0.0.1:{zkdash_port}"),  # first, because `port` may begin with 2180
        ("listen 443 ssl", f"listen 127.0.0.1:{port} ssl"),
        ("/etc/ssl/tools.pem", f"{certificate}"),
        ("/etc/ssl/tools.key", f"{key}"),
        *(changes or {}).items(),
    ):
        assert written in documented
        documented = documented.replace(written, meant)
    with running_nginx(folder, port, documented):
        yield


@contextmanager
def running_nginx(folder: Path, port: int, servers: str) -> Iterator[None]:
    """Run nginx with this text in its http block, which makes it listen on `port`."""
    folder.mkdir(parents=True, exist_ok=True)
    config = folder / "nginx.conf"
    user = "user root;" if os.getuid() == 0 else ""
    config.write_text(CONFIG.format(user=user, folder=folder, servers=servers))
    program = shutil.which("nginx") or "/usr/sbin/nginx"
    with (folder / "nginx.log").open("wb") as log:
        process = subprocess.Popen([program, "-p", f"{folder}", "-c", f"{config}", "-e", "stderr"], stderr=log)
    try:
        block_until(lambda: listens(port), "nginx listens")
        yield
    finally:
        process.terminate()
        process.wait(patience_s())


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
