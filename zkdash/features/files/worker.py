"""The process that reads a server's files for the website, so that a damaged or huge file can't harm zkdash.

Its standard input is a socket for messages. It gets a task, reports its progress, and then either the facts or a
failure. After that it serves a moment on a second socket, or answers questions. It ends when zkdash closes the socket.
"""

from __future__ import annotations

import socket
import sys
import time
from multiprocessing.connection import Connection

from zkdash.common.clock import now_ms
from zkdash.common.moments import MomentKey
from zkdash.common.progress import TerminalProgress
from zkdash.features.files.archive import Archive, Moment
from zkdash.features.files.errors import FileError, MomentNotKnown
from zkdash.features.files.folders import ServerFiles, find_server_files
from zkdash.features.files.journal import Journal
from zkdash.features.files.limits import cpu_budget, limit_this_process
from zkdash.features.files.loading import Loading
from zkdash.features.files.lookup import find_moment, open_moment
from zkdash.features.files.messages import Failure, FindZxid, JournalFacts, MomentFacts, Progress, Task
from zkdash.features.files.replies import MomentServer

PROGRESS_INTERVAL_S = 0.2


class ProgressSender:
    """Sends progress to zkdash, which also tells it that the worker is alive."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._sent_at = 0.0

    def __call__(self, step: str, share: float) -> None:
        if time.monotonic() - self._sent_at > PROGRESS_INTERVAL_S:
            self._sent_at = time.monotonic()
            self._connection.send(Progress(step, share))


def read_moment_facts(files: ServerFiles, when: str | None) -> MomentFacts:
    """Open a moment for the command line, which calls this through `run_in_worker`. Raises FileError."""
    progress = TerminalProgress()
    try:
        moment = find_moment(Archive(files, progress), when)
    finally:
        progress.clear()
    return _to_facts(moment)


def main() -> None:
    connection = Connection(sys.stdin.fileno())
    task: Task = connection.recv()
    try:
        files = find_server_files(task.folder, task.log_folder)
        limit_this_process(files)
        if task.key is None:
            _answer_questions(connection, files, task)
        else:
            _serve_moment(connection, files, task, task.key)
    except FileError as error:
        connection.send(_to_failure(error))


def _serve_moment(connection: Connection, files: ServerFiles, task: Task, key: MomentKey) -> None:
    with cpu_budget(files):
        moment = open_moment(Archive(files, ProgressSender(connection)), key)
    connection.send(_to_facts(moment))

    with socket.socket(fileno=int(sys.argv[1])) as private_socket:
        MomentServer(moment.tree, moment.zxid, task.acl_check).serve(private_socket)


def _answer_questions(connection: Connection, files: ServerFiles, task: Task) -> None:
    read_at = now_ms()
    with cpu_budget(files):
        journal = Journal(files, task.acl_check, ProgressSender(connection))
    with cpu_budget(files):
        connection.send(_read_journal_facts(journal, read_at))

    while True:
        question = connection.recv()
        try:
            with cpu_budget(files):
                if isinstance(question, FindZxid):
                    connection.send(journal.archive.zxid_at_time(question.time))
                else:
                    connection.send(journal.list_transactions(question))
        except FileError as error:
            connection.send(_to_failure(error))


def _read_journal_facts(journal: Journal, read_at: int) -> JournalFacts:
    loading = Loading(journal.archive)
    last_moment = _find_last_moment(loading)
    loaded = None if loading.moment is None else _to_facts(loading.moment)
    return JournalFacts(
        read_at=read_at,
        last_moment=last_moment,
        loaded=None if loaded == last_moment else loaded,
        has_logs=bool(journal.archive.logs),
        has_unknown_acls=not journal.acl_history.is_always_known,
    )


def _find_last_moment(loading: Loading) -> MomentFacts | Failure:
    try:
        return _to_facts(loading.last_exact_moment or loading.archive.last_moment())  # the latter raises the reason
    except MomentNotKnown as error:
        return _to_failure(error)


def _to_facts(moment: Moment) -> MomentFacts:
    return MomentFacts(
        key=moment.key,
        zxid=moment.zxid,
        time=moment.time,
        is_confirmed=moment.is_confirmed,
        may_be_uncommitted=moment.may_be_uncommitted,
        doubt="" if moment.doubt is None else moment.doubt.reason,
    )


def _to_failure(error: FileError) -> Failure:
    if isinstance(error, MomentNotKnown):
        return Failure(str(error), is_moment_unknown=True)
    return Failure(str(error), may_contain_local_path=True)


if __name__ == "__main__":
    main()
