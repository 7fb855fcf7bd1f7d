"""Start real ZooKeeper servers with sample data on free ports of this machine, and watch them. A panel on each page
stops them or freezes a client; left alone, the demo does that by itself. Ctrl-C stops everything and removes it.
"""

from __future__ import annotations

import argparse

from zkdash.cli.program import Parser, make_number_parser


def parser() -> Parser:
    parser = Parser(
        prog="zkdash demo", description=__doc__, problem_with_extra_argument="the demo starts its own clusters"
    )
    parser.add_argument(
        "--port",
        type=make_number_parser(maximum=65535),
        help="port to listen on at 127.0.0.1 (default: 2180; 0: any free port)",
    )
    parser.add_argument("--small", action="store_true", help="start only one ZooKeeper server, for small machines")
    return parser


def run(options: argparse.Namespace) -> int:
    from zkdash.demo import run as script

    return script.main(port=options.port, small=options.small)
