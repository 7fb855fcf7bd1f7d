"""What tests change both in their own process and in each zkdash that they start."""

PAGE_TIMEOUTS = (
    "zkdash.features.help.go.ZNODES_TIMEOUT_S",
    "zkdash.web.live.service.MAX_CATCH_UP_S",
    "zkdash.znodes.children.STATS_S",
    "zkdash.znodes.sorting.AT_ONCE_S",
    "zkdash.zookeeper.admin.commands.COMMAND_TIMEOUT_S",
    "zkdash.zookeeper.container.READ_DEADLINE_S",
    "zkdash.zookeeper.reply_timeout.SLOW_REPLY_TIMEOUT_S",
)
"""After these, a page shows an error or less data."""
NEVER_S = 86_400.0
NO_SAFETY_NETS = {
    "zkdash.features.znodes.watched.CHECK_INTERVAL_S": NEVER_S,
    "zkdash.web.live.service.LivePages._choose_check_interval_s": lambda _service, _page: NEVER_S,
}
"""Turns off the periodic renderings and reads of open pages, which would hide a missing message or watch."""
