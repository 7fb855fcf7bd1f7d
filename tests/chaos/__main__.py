"""python -m tests.chaos [--seed N] [--minutes M]: random faults, a check of everything, then the referee's match."""

from __future__ import annotations

import argparse
import os
import random
import sys
import tempfile
from pathlib import Path

from tests.chaos import referee
from tests.chaos.account import Account
from tests.chaos.checker import problems
from tests.chaos.schedule import Kind, schedule
from tests.chaos.world import World
from tests.support.deadlines import SLOW_CALLBACKS


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000), help="the same seed, the same faults")
    parser.add_argument("--minutes", type=float, default=30.0)
    kinds = [kind.name.lower() for kind in Kind]
    parser.add_argument("--without", nargs="*", default=[], choices=kinds, help="faults that are not to happen")
    options = parser.parse_args()
    os.environ.update(SLOW_CALLBACKS)
    print(f"again with: python -m tests.chaos --seed {options.seed} --minutes {options.minutes:g}", flush=True)
    without = {Kind[name.upper()] for name in options.without}
    with (
        tempfile.TemporaryDirectory(prefix="zkdash-chaos-") as folder,
        World(Path(folder), say=lambda line: print(line, flush=True)) as world,
    ):
        faults = schedule(options.seed, 60 * options.minutes, world.kinds - without)
        world.run(faults)
        account = world.account()
        found = problems(account)
        tell(len(faults), account, found)  # before the process is closed, which fails if zkdash has logged errors
    found += referee.play_match(options.seed, minutes=min(options.minutes, referee.MINUTES_PER_DECK))
    return 1 if found else 0


def tell(faults: int, account: Account, problems: list[str]) -> None:
    """Print the faults, their results and all problems."""
    lost = sum(event["to"] == "LOST" for event in account.log)
    outages = sum(window.loses is True for window in account.windows)
    print(f"{faults} faults, {outages} outages that lose a session, {len(account.deaths)} deaths of zkdash")
    print(f"{len(account.log)} events, {lost} LOST, {len(account.told)} incidents told, {len(account.visits)} visits")
    print(*(f"{name}: {before:.0f} -> {after:.0f}" for name, (before, after, _) in account.resources.items()), sep=", ")
    print("\n".join(problems) or "nothing was lost, nothing was invented", flush=True)


if __name__ == "__main__":
    sys.exit(main())
