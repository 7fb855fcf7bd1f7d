"""The demo's zkdash: the ordinary one with the panel. run.py starts it with the demo's directory as its argument."""

from __future__ import annotations

import os
import sys
from functools import partial
from pathlib import Path

from zkdash import app, config
from zkdash.common import StartError
from zkdash.config.ini import ConfigError
from zkdash.demo.mailbox import Mailbox
from zkdash.demo.panel import add_panel


def main(folder: Path) -> int:
    read_config = partial(config.load, [folder / "zkdash.conf"], os.environ)
    mailbox = Mailbox(folder)
    try:
        return app.run(read_config(), read_config, extend=lambda running: add_panel(running.site, mailbox))
    except (ConfigError, StartError) as error:
        sys.exit(f"zkdash: {error}")


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
