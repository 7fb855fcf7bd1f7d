"""A program that renders one template, for notifiers of others that start it as webhook.py of zkdash 1.0 did.

It reads {"template": …, "values": …} from standard input, and prints {"text": …} or {"error": …}. New notifiers call
`zkdash.alerts.notifiers.webhook.render`.
"""

from __future__ import annotations

import json
import signal
import sys

from zkdash.alerts.notifiers.rendering import render_in_sandbox
from zkdash.common.system import limit_decoding_process
from zkdash.common.worker import MEMORY_BYTES

SECONDS = 2
"""The limit of CPU time for a template."""


def main() -> None:
    limit_decoding_process(MEMORY_BYTES)
    signal.setitimer(signal.ITIMER_PROF, SECONDS)

    request = json.load(sys.stdin)
    result = render_in_sandbox(request["template"], request["values"])

    if result.error:
        json.dump({"error": result.error}, sys.stdout)
    else:
        json.dump({"text": result.text}, sys.stdout)


if __name__ == "__main__":
    main()
