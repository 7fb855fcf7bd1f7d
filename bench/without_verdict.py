"""zkdash, whose Timeline has no verdict. Takes zkdash's arguments."""

import sys

from zkdash.cli.program import main
from zkdash.features.timeline.views import TimelineViews


async def read_nothing(*_: object) -> None:
    return None


if __name__ == "__main__":
    TimelineViews._read_retrospect = read_nothing
    sys.exit(main())
