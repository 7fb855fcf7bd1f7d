"""zkdash, which does its nightly housekeeping when it gets SIGUSR2. Takes zkdash's arguments."""

from __future__ import annotations

import signal
import sys

from zkdash.cli.program import main


def start_housekeeping(*_: object) -> None:
    import asab.abc.singleton

    from zkdash.common.bus import HOUSEKEEPING

    (app,) = (each for each in asab.abc.singleton.Singleton._instances.values() if isinstance(each, asab.Application))
    app.Loop.call_soon_threadsafe(app.PubSub.publish, HOUSEKEEPING.name)


if __name__ == "__main__":
    signal.signal(signal.SIGUSR2, start_housekeeping)
    sys.exit(main())
