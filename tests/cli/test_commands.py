"""The command line."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable
from importlib import import_module
from pathlib import Path

import pytest

from zkdash import __version__, app
from zkdash.cli import program
from zkdash.common import StartError
from zkdash.config import Config
from zkdash.config.ini import ConfigError

PROGRAM = [sys.executable, "-m", "zkdash"]

Runs = list[tuple[Config, Callable[[], Config], bool]]


@pytest.fixture(autouse=True)
def _plain_environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in ("ASAB_ZOOKEEPER_SERVERS", "ASAB_CONFIG", "STATE_DIRECTORY", "XDG_STATE_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))


@pytest.fixture
def conf(tmp_path: Path) -> Path:
    path = tmp_path / "zkdash.conf"
    path.write_text("[zookeeper:prod]\nservers = zk1\n")
    return path


@pytest.fixture
def ran(monkeypatch: pytest.MonkeyPatch) -> Runs:
    """Return the arguments with which the application would run."""
    calls: Runs = []

    def run(config: Config, reload: Callable[[], Config], *, verbose: bool = False) -> int:
        calls.append((config, reload, verbose))
        return 7

    monkeypatch.setattr(app, "run", run)
    return calls


def names(config: Config) -> list[str]:
    return [cluster.name for cluster in config.clusters]


# ---------------------------------------------------------------- run


@pytest.mark.parametrize("command", [[], ["run"]])
def test_file_and_command_line_are_combined(command: list[str], conf: Path, ran: Runs) -> None:
    options = ["-c", str(conf), "--listen", "127.0.0.1:0", "-v", "--store", "sqlite:///here.db", "lab=h1,h2:99/x"]
    assert program.main([*command, *options]) == 7
    config, _, verbose = ran[0]
    assert names(config) == ["prod", "lab"]
    assert config.web.listen == (("127.0.0.1", 0),)
    assert config.store.url == "sqlite:///here.db"
    assert verbose


def test_clusters_can_be_given_without_a_file(ran: Runs, monkeypatch: pytest.MonkeyPatch) -> None:
    assert program.main(["prod=zk1:2181,zk2:2181", "staging=zk9:2181"]) == 7
    assert names(ran[0][0]) == ["prod", "staging"]
    monkeypatch.setenv("ASAB_ZOOKEEPER_SERVERS", "zk1:2181")
    assert program.main([]) == 7
    assert names(ran[1][0]) == ["zookeeper"]


def test_asabs_environment_variable_selects_the_file(conf: Path, ran: Runs, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ASAB_CONFIG", str(conf))
    assert program.main([]) == 7
    assert ran[0][0].files == (conf,)


def test_reload_keeps_command_line_options(conf: Path, ran: Runs) -> None:
    program.main(["-c", str(conf), "lab=h"])
    _, reload, _ = ran[0]
    conf.write_text("[zookeeper:other]\nservers = zk1\n")
    assert names(reload()) == ["other", "lab"]
    conf.write_text("[zookeeper:lab]\nservers = zk1\n")
    with pytest.raises(ConfigError, match="lab = h: a cluster with this name already exists"):
        reload()


def test_invalid_configuration_is_reported_in_plain_lines(
    conf: Path, ran: Runs, capsys: pytest.CaptureFixture[str]
) -> None:
    conf.write_text("[web]\nlisten = x\n[zookeeper:a]\nservers = h:0\n")
    assert program.main(["-c", str(conf)]) == 1
    assert ran == []
    out, err = capsys.readouterr()
    assert out == ""
    assert err.replace(f"{conf}", "FILE") == (
        "FILE:2: [web] listen = x: x has no port: write x:2180\n"
        "FILE:4: [zookeeper:a] servers = h:0: a port must be from 1 to 65535\n"
        "zkdash: 2 errors in the configuration\n"
    )


def test_startup_error_is_one_plain_line(
    conf: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def run(*_: object, **__: object) -> int:
        raise StartError("127.0.0.1:8080 is in use: choose another port with --listen")

    monkeypatch.setattr(app, "run", run)
    assert program.main(["-c", str(conf)]) == 1
    assert capsys.readouterr() == ("", "zkdash: 127.0.0.1:8080 is in use: choose another port with --listen\n")


def test_ctrl_c_prints_no_traceback(
    conf: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def run(*_: object, **__: object) -> int:
        raise KeyboardInterrupt

    monkeypatch.setattr(app, "run", run)
    assert program.main(["-c", str(conf)]) == 128 + signal.SIGINT
    assert capsys.readouterr() == ("", "")


# ---------------------------------------------------------------- check


def test_check_says_what_would_be_watched(conf: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(["check", "-c", str(conf), "lab=h/x"]) == 0
    out, err = capsys.readouterr()
    assert "Cluster prod\n  servers zk1:2181\n" in out
    assert "Cluster lab\n  servers h:2181\n  path /x," in out
    assert err == ""


def test_check_lists_every_error(conf: Path, capsys: pytest.CaptureFixture[str]) -> None:
    conf.write_text("[web]\nlissten = x\n[zookeeper:a]\nservers = h:0\n")
    assert program.main(["check", "-c", str(conf)]) == 1
    out, err = capsys.readouterr()
    assert out == ""
    assert err.count("\n") == 3
    assert "did you mean listen?" in err


def test_warnings_fail_only_a_strict_check(conf: Path, capsys: pytest.CaptureFixture[str]) -> None:
    conf.write_text("[grant:all]\nusers = *\n")  # nobody signs in
    assert program.main(["check", "-c", str(conf)]) == 0
    assert program.main(["check", "--strict", "-c", str(conf)]) == 1
    assert capsys.readouterr().err.count("this grant applies to nobody") == 2


@pytest.mark.parametrize(("zone", "exit_code"), [("Europe/Prague", 0), ("Europe/Praha", 1)])
def test_check_fails_if_a_saved_receiver_is_unusable(tmp_path, monkeypatch, zone, exit_code):
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    saved = tmp_path / "zkdash.saved.ini"
    saved.write_text(f"# Format 1\n[alert:hook]\nurl = https://hook.example/\ntime_zone = {zone}\n")
    saved.chmod(0o600)
    assert program.main(["check", "lab=zk1"]) == exit_code


def test_the_reference_is_a_configuration_without_a_cluster(capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(["check", "-c", str(Path(__file__).parents[2] / "etc/zkdash.conf")]) == 0
    assert "No cluster is configured. Add one on the command line, as in: zkdash prod=" in capsys.readouterr().out


@pytest.mark.parametrize("file", ["/dev/null", "/", "missing.conf", "", "\udcff"])
def test_missing_configuration_file_is_reported_in_one_line(file: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(["check", "-c", file]) == 1
    lines = capsys.readouterr().err.split("\n")
    assert lines[1:] == ["zkdash: 1 error in the configuration", ""]


@pytest.mark.skipif(os.geteuid() == 0, reason="root may read every file")
def test_unreadable_configuration_file_is_reported(conf: Path, capsys: pytest.CaptureFixture[str]) -> None:
    conf.chmod(0)
    assert program.main(["check", "-c", str(conf)]) == 1
    assert "cannot be read: permission denied" in capsys.readouterr().err


# ---------------------------------------------------------------- invalid arguments


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--lisen=x"], "unknown option --lisen=x; did you mean --listen?"),
        (["-x"], "unknown option -x"),
        (["chek"], "unknown command chek; did you mean check?"),
        (["help"], "unknown command help; did you mean --help?"),
        (["prod=h", "demo"], "the command must be the first argument, as in: zkdash demo"),
        (["status"], "unknown command status; the commands are add, alerts, "),
        (["localhost"], "If it's a server, give its cluster a name, as in: zkdash prod=localhost"),
        (["zk1:2181"], "give the cluster zk1:2181 a name, as in: zkdash prod=zk1:2181"),
        (["/etc/hostname"], "use -c for a configuration file: zkdash -c /etc/hostname"),
        (["--listen"], "argument --listen: expected one argument"),
        (["demo", "--port", "x"], "argument --port: use a number from 0 to 65535"),
        (["demo", "--port", "65536"], "argument --port: use a number from 0 to 65535"),
        (["demo", "prod=h"], "the demo starts its own clusters: leave out prod=h"),
        (["export", "prod:/", "a.json", "prod=h"], "unexpected a.json: write a cluster as prod=zk1:2181, and a file"),
        (["check", "/etc/hostname"], "a file after its option, such as -c"),
        (["add", "zk1:2181"], "unexpected zk1:2181: write a cluster as prod=zk1:2181"),
        (["mcp", "here", "there"], "too many arguments: leave out there"),
        (["a=h", "--listen", "80", "zk1:2181"], "give the cluster zk1:2181 a name"),
    ],
)
def test_invalid_arguments_are_reported(arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(arguments) == 2
    out, err = capsys.readouterr()
    assert out == ""
    first, second = err.rstrip("\n").split("\n")
    assert message in first
    assert second.startswith("See ")


@pytest.mark.parametrize(
    ("command", "arguments", "name", "values"),
    [
        ("export", "prod:/a -o a.json prod=h", "clusters", ["prod=h"]),
        ("export", "prod:/a -o a.json -- prod=h", "clusters", ["prod=h"]),
        ("run", "a=h --listen 80 b=h -c FILE c=h", "clusters", ["a=h", "b=h", "c=h"]),
        ("alerts", "test team -c FILE prod=h", "clusters", ["prod=h"]),
        ("files", "check zk1 --logs logs zk2", "folders", [Path("zk1"), Path("zk2")]),
    ],
)
def test_options_may_stand_between_arguments(command, arguments, name, values):
    options = import_module(f"zkdash.cli.{command}").parser().parse_args(arguments.split())
    assert getattr(options, name) == values


def test_help_and_version(capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(["--version"]) == 0
    assert capsys.readouterr().out == f"zkdash {__version__}\n"
    assert program.main(["--help"]) == 0
    text = capsys.readouterr().out
    assert "zkdash prod=zk1:2181,zk2:2181,zk3:2181 staging=zk9:2181" in text
    assert max(map(len, text.split("\n"))) <= 120
    assert program.main(["demo", "--help"]) == 0
    assert "--port" in capsys.readouterr().out
    assert program.main(["alerts", "replay", "--help"]) == 0
    assert capsys.readouterr().out.startswith("usage: zkdash alerts replay [-h] [--since SPAN] [--route NAME]")


def test_demo_receives_its_port(monkeypatch: pytest.MonkeyPatch) -> None:
    from zkdash.demo import run as script

    ports: list[int | None] = []

    def demo(port: int | None = None, *, small: bool = False) -> int:
        ports.append(port)
        return 0

    monkeypatch.setattr(script, "main", demo)
    assert [program.main(["demo"]), program.main(["demo", "--port", "0"])] == [0, 0]
    assert ports == [None, 0]


# ---------------------------------------------------------------- as a process


@pytest.mark.slow
def test_help_and_check_import_no_slow_modules(conf: Path) -> None:
    slow = "{'kazoo', 'sqlalchemy', 'aiohttp', 'jinja2'}"
    script = f"import sys; from zkdash.cli import main; code = main(); print({slow} & set(sys.modules)); sys.exit(code)"
    for options in (["--help"], ["check", "-c", str(conf)]):
        done = subprocess.run([sys.executable, "-c", script, *options], capture_output=True, text=True, check=False)
        assert (done.returncode, done.stdout.rstrip().rpartition("\n")[2], done.stderr) == (0, "set()", "")


@pytest.mark.main_way
@pytest.mark.slow
def test_program_returns_the_exit_code(conf: Path) -> None:
    conf.write_text("[web]\nlissten = \x1b[31mred\n")
    done = subprocess.run([*PROGRAM, "check", "-c", str(conf)], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr.startswith(f"{conf}:2: [web] lissten: unknown option; did you mean listen?\n")
    assert "\x1b" not in done.stderr


@pytest.mark.slow
def test_label_outside_the_terminals_charset_prints_no_traceback(conf: Path) -> None:
    conf.write_text("[zookeeper:prod]\nservers = zk1\nlabel = Žatec\n")
    environ = os.environ | {"PYTHONIOENCODING": "ascii"}
    done = subprocess.run(
        [*PROGRAM, "check", "-c", str(conf)], capture_output=True, text=True, check=False, env=environ
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert "Cluster prod (\\u017datec)\n" in done.stdout


@pytest.mark.slow
def test_closed_pipe_prints_no_traceback(conf: Path) -> None:
    read_end, write_end = os.pipe()
    os.close(read_end)
    with os.fdopen(write_end, "wb") as closed:
        done = subprocess.run(
            [*PROGRAM, "check", "-c", str(conf)], stdout=closed, stderr=subprocess.PIPE, text=True, check=False
        )
    assert done.stderr == ""


@pytest.mark.parametrize(
    ("missing", "arguments", "library"),
    [
        ("_zstd", ["check"], "libzstd-dev"),
        ("_zstd", ["--listen", "127.0.0.1:0"], "libzstd-dev"),
        ("_lzma", ["check"], "liblzma-dev"),
    ],
)
def test_python_without_an_optional_module_gets_one_line(missing: str, arguments: list[str], library: str) -> None:
    script = f"import sys; sys.modules[{missing!r}] = None; from zkdash.cli import main; sys.exit(main())"
    done = subprocess.run(
        [sys.executable, "-c", script, *arguments], capture_output=True, text=True, timeout=120, check=False
    )
    (line,) = done.stderr.splitlines()
    assert (done.returncode, f"install {library}" in line) == (1, True)
