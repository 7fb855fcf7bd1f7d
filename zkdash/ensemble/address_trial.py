"""Ask each address of a connection string what is there. An ensemble's verdict leaves out those that aren't its own."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace

from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.zookeeper.addresses import resolve, server_name
from zkdash.zookeeper.admin import Command, CommandError, CommandTarget
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.admin.four_letter import validate_answer
from zkdash.zookeeper.admin.stats import parse_srvr
from zkdash.zookeeper.members import MAX_TARGETS, build_command_targets

RESPONSE_TIMEOUT_S = 4.0


@dataclass(frozen=True, slots=True)
class AddressTest:
    """`response` is the server's role, or why there is none. One that `is_stray` doesn't lead to this ensemble."""

    address: str
    response: str
    is_serving: bool = False
    is_stray: bool = False


async def try_addresses(config: ClusterConfig) -> tuple[AddressTest, ...]:
    client = ProbeClient()
    try:
        tests = await asyncio.gather(*(_try_address(client, config, *each) for each in config.servers[:MAX_TARGETS]))
    finally:
        await client.close()
    return (*tests, *(AddressTest(server_name(*each), "not tested") for each in config.servers[MAX_TARGETS:]))


async def _try_address(client: ProbeClient, config: ClusterConfig, host: str, port: int) -> AddressTest:
    """A name may have several IP addresses, such as one of IPv6 at which nothing listens."""
    try:
        addresses = await resolve(host, port, RESPONSE_TIMEOUT_S)
    except OSError as error:
        return AddressTest(server_name(host, port), str(error))

    targets = build_command_targets(config, addresses[:MAX_TARGETS])
    tests = await asyncio.gather(*(_ask_for_role(client, target) for target in targets))
    telling = [test for test in tests if test.is_serving] or tests
    return replace(telling[0], response=", ".join(sorted({test.response for test in telling})))


async def _ask_for_role(client: ProbeClient, target: CommandTarget) -> AddressTest:
    address = server_name(target.host, target.port)
    try:
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            stats = parse_srvr(validate_answer("srvr", await client.send_four_letter_word(target, Command.SRVR)))
    except CommandError as error:
        return AddressTest(address, error.reason)
    except TimeoutError:
        return AddressTest(address, f"no response for {RESPONSE_TIMEOUT_S:.0f} s")
    return (
        AddressTest(address, stats.state, is_serving=True) if stats else AddressTest(address, "not a ZooKeeper server")
    )


def mark_strays(tests: Sequence[AddressTest], verdict: Verdict) -> tuple[AddressTest, ...]:
    """An address also counts as stray if it doesn't serve, although all of the ensemble's servers do."""
    is_complete = verdict.health is Health.HEALTHY and verdict.serving == verdict.servers
    non_members = (*verdict.outsiders, *verdict.foreign)
    return tuple(
        replace(test, is_stray=test.address in non_members or (is_complete and not test.is_serving)) for test in tests
    )
