"""A ZooKeeper server's disk that becomes slow while it runs: a library that is loaded before the C library."""

from __future__ import annotations

import subprocess

from tests.support.servers.zookeeper import ZooKeeperServer

LIBRARY = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
/* Waits as many milliseconds as the file has bytes that this variable names. */
static void wait_for(const char *variable) {
    struct stat delay;
    if (stat(getenv(variable), &delay) == 0) usleep(1000 * delay.st_size);
}
int fdatasync(int file) {
    int (*sync)(int) = dlsym(RTLD_NEXT, "fdatasync");
    wait_for("SYNC_DELAY");
    return sync(file);
}
ssize_t write(int file, const void *data, size_t size) {
    ssize_t (*put)(int, const void *, size_t) = dlsym(RTLD_NEXT, "write");
    struct stat kind;
    if (file > 2 && fstat(file, &kind) == 0 && S_ISREG(kind.st_mode)) wait_for("WRITE_DELAY");
    return put(file, data, size);
}
"""


class SlowDisk:
    """The disk of a server that hasn't started yet."""

    def __init__(self, server: ZooKeeperServer) -> None:
        library, self._sync, self._write = (server.folder / name for name in ("slow_disk.so", "sync", "write"))
        command = ["gcc", "-xc", "-", "-shared", "-fPIC", "-o", library, "-ldl"]
        subprocess.run(command, input=LIBRARY, text=True, check=True)
        server.shell = ("env", f"LD_PRELOAD={library}", f"SYNC_DELAY={self._sync}", f"WRITE_DELAY={self._write}")
        server.properties["zookeeper.forceSync"] = "yes"

    def delay(self, *, sync_ms: int = 0, write_ms: int = 0) -> None:
        """Let each sync of the transaction log take longer, or each write to a file. A snapshot has one for 8 KiB."""
        self._sync.write_bytes(bytes(sync_ms))
        self._write.write_bytes(bytes(write_ms))
