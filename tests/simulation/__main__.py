"""python -m tests.simulation [--seed N] [--stories N]: play random stories on the whole of zkdash, and judge them."""

from __future__ import annotations

import argparse
import multiprocessing
import os
import pickle
import random
import signal
import sys
import tempfile
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path

from tests.simulation import network
from tests.simulation.clock import VirtualClock
from tests.simulation.judge import grade_story, judge, select_wrong
from tests.simulation.outcome import Finding, Outcome
from tests.simulation.stories import Story, invent

_MAX_CPU_S = 300
_CLOCK = VirtualClock()


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation",
        description=__doc__.partition(": ")[2],
        epilog="Only a wrong story fails the run. An imprecise one is within the bounds that the manual states.",
    )
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000), help="of the first story")
    parser.add_argument("--stories", type=int, default=10, help="how many, with consecutive seeds (default: 10)")
    parser.add_argument(
        "--without", type=int, nargs="+", default=[], metavar="N", help="leave out steps, counted from 1"
    )
    parser.add_argument("--shrink", action="store_true", help="leave out the steps that a failure doesn't need")
    parser.add_argument("--tell", action="store_true", help="also print the stories that aren't wrong")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="how many stories play at the same time")
    parser.add_argument("--pickled", action="store_true", help=argparse.SUPPRESS)  # see player.py
    options = parser.parse_args()
    if options.stories < 1 or options.jobs < 1:
        parser.error("--stories and --jobs must be at least 1")
    return options


def replace_the_world() -> None:
    """From here on, this process has a virtual clock and no network. Its children play the stories."""
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("ASAB_")]:
        del os.environ[name]
    _CLOCK.install()
    network.install()
    from tests.simulation import program

    with tempfile.TemporaryDirectory() as folder:
        program.prepare(Path(folder))


def play_in_child(story: Story) -> Outcome:
    reader, writer = os.pipe()
    with tempfile.TemporaryDirectory(prefix="zkdash-story-") as folder:
        if (child := os.fork()) == 0:
            _play_and_exit(story, Path(folder), writer)
        os.close(writer)
        with os.fdopen(reader, "rb") as pipe:
            data = pipe.read()
        os.waitpid(child, 0)
    if not data:
        return Outcome(story.setup, errors=[Finding("error", 0, "zkdash has crashed")])
    return pickle.loads(data)  # noqa: S301 - from our own child


def _play_and_exit(story: Story, folder: Path, writer: int) -> None:
    from tests.simulation import program

    def give_up(*_arguments: object) -> None:
        raise SystemExit(f"the clock is at {_CLOCK.elapsed_s:.0f} s after {_MAX_CPU_S} s of CPU: something spins")

    try:
        signal.signal(signal.SIGPROF, give_up)
        signal.setitimer(signal.ITIMER_PROF, _MAX_CPU_S)
        _CLOCK.elapsed_s = 3600.0  # the same for each story, and later than anything that this process has seen
        with os.fdopen(writer, "wb") as pipe:
            pickle.dump(program.play(story, folder), pipe)
    finally:
        os._exit(0)


def play_all(stories: Iterable[Story], jobs: int) -> Iterator[Outcome]:
    with multiprocessing.get_context("fork").Pool(jobs) as pool:
        yield from pool.imap(play_in_child, stories)


def shrink(story: Story, rule: str, left_out: Collection[int]) -> list[int]:
    """Return steps without which a story still breaks a rule. Hypothesis would need hundreds of plays for that."""
    left_out = set(left_out)
    size = len(story.steps) // 2
    while size:
        kept = [number for number in range(1, len(story.steps)) if number not in left_out]
        for index in reversed(range(0, len(kept), size)):
            fewer = left_out.union(kept[index : index + size])
            if any(finding.rule == rule for finding in select_wrong(judge(play_in_child(story.without(fewer))))):
                left_out = fewer
                print(f"  {len(story.steps) - len(left_out)} of {len(story.steps)} steps are left", flush=True)
        size //= 2
    return sorted(left_out)


def main() -> int:
    options = parse_arguments()
    if os.environ.get("PYTHONHASHSEED") != "0":  # it decides the order of sets
        os.execve(sys.executable, sys.orig_argv, os.environ | {"PYTHONHASHSEED": "0"})  # noqa: S606 - itself

    replace_the_world()
    if options.pickled:
        while sys.stdin.buffer.peek(1):
            pickle.dump(play_in_child(pickle.load(sys.stdin.buffer)), sys.stdout.buffer)  # noqa: S301 - from the tests
            sys.stdout.flush()
        return 0
    return play_and_report(options)


def play_and_report(options: argparse.Namespace) -> int:
    seeds = range(options.seed, options.seed + options.stories)
    print(f"Playing {len(seeds)} from seed {seeds[0]} on", flush=True)
    story_count_by_grade: Counter[str] = Counter()
    story_count_by_rule: Counter[str] = Counter()

    outcomes = play_all((invent(seed).without(options.without) for seed in seeds), options.jobs)
    for seed, outcome in zip(seeds, outcomes, strict=True):
        findings = judge(outcome)
        story_count_by_grade[grade_story(findings)] += 1
        story_count_by_rule.update({f"{finding.grade} ({finding.rule})" for finding in findings})
        print(describe_story(seed, outcome, findings, options), flush=True)

    for rule, count in story_count_by_rule.most_common():
        print(f"{rule}: in {count} of {len(seeds)}")
    cpu_s = sum(os.times()[:4])
    print(", ".join(f"{story_count_by_grade[grade]} {grade}" for grade in ("right", "imprecise", "wrong")))
    print(f"{cpu_s / len(seeds):.1f} s of CPU for each story")
    return 1 if story_count_by_grade["wrong"] else 0


def describe_story(seed: int, outcome: Outcome, findings: Sequence[Finding], options: argparse.Namespace) -> str:
    """Return the whole of a wrong story, shrunk if the options ask for that. Of others, return the findings."""
    wrong = select_wrong(findings)
    if not wrong and not options.tell:
        lines = [f"{finding.at:7.1f}  {finding}" for finding in findings]
        return "\n".join([f"seed {seed}: {grade_story(findings)}", *lines])

    left_out = options.without
    if wrong and options.shrink:
        print(f"seed {seed}: {wrong[0].rule}; shrinking, which takes a few minutes", flush=True)
        left_out = shrink(invent(seed), wrong[0].rule, left_out)
        outcome = play_in_child(invent(seed).without(left_out))
        findings = [finding for finding in judge(outcome) if finding.rule == wrong[0].rule]
    return f"\nseed {seed}: {outcome.tell(findings)}\n{write_command(seed, left_out)}\n"


def write_command(seed: int, left_out: Collection[int]) -> str:
    arguments = f"--seed {seed} --stories 1"
    if left_out:
        return f'again: make simulate ARGS="{arguments} --without {" ".join(map(str, left_out))}"'
    return f'again: make simulate ARGS="{arguments}"; add --shrink for a shorter story'


if __name__ == "__main__":
    sys.exit(main())
