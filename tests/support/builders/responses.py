"""Responses of ZooKeeper and Keeper to `srvr`, `mntr`, `cons` and `dump`."""

from __future__ import annotations

import json
from typing import Any

from zkdash.zookeeper.admin import Command, CommandAnswer, Transport

SRVR = b"""\
Zookeeper version: 3.9.2-e454e8c7283100c7caec6dcae2bc82aaecb63023, built on 2024-02-12 20:59 UTC
Latency min/avg/max: 0/0.2173/44
Received: 1234
Sent: 1230
Connections: 7
Outstanding: 2
Zxid: 0x10000012d
Mode: leader
Node count: 305
Proposal sizes last/min/max: 48/48/96
"""
KEEPER = b"""\
ClickHouse Keeper version: v23.8.2.7-lts-f73c8f37874f2e1d4e2d5e9d8b4d3b4e6f3c2a10
Latency min/avg/max: 0/1/12
Received: 5130
Sent : 5128
Connections: 4
Outstanding: 0
Zxid: 4711
Mode: follower
Node count: 132
"""
KEEPER_MNTR = b"""\
zk_version\tv23.8.2.7-lts-f73c8f37874f2e1d4e2d5e9d8b4d3b4e6f3c2a10
zk_avg_latency\t1
zk_packets_received\t5130
zk_num_alive_connections\t4
zk_server_state\tfollower
zk_znode_count\t132
zk_key_arena_size\t28672
"""


FIRST, SECOND = 0x100004F5C420000, 0xF00004F5C590000F
DUMP = f"""\
SessionTracker dump:
Global Sessions(2):
0x{FIRST:x}\t10000ms
0x{SECOND:x}\t10000ms
ephemeral nodes dump:
Sessions with Ephemerals (2):
0x{SECOND:x}:
\t/e2
0x{FIRST:x}:
\t/with space é\u2028:
\t/e1
Connections dump:
Connections Sets (1)/(2):
2 expire at Sun Nov 22 18:04:10 UTC 2026:
\tip: /127.0.0.1:45946 sessionId: 0x{FIRST:x}
""".encode()
CONS = f"""\
 /127.0.0.1:44138[0](queued=0,recved=1,sent=0)
 /10.0.0.7:45946[1](queued=2,recved=4,sent=3,sid=0x{FIRST:x},lop=GETC,est=1795370632445,to=10000,lcxid=0x3,\
lzxid=0x100000005,lresp=5201967,llat=1,minlat=0,avglat=11,maxlat=36)
 host/[0:0:0:0:0:0:0:1]:4711[5](queued=0,recved=4,sent=3,sid=0x{SECOND:x},lop=NA,est=99999999999999999,to=-1)

""".encode()


def said(command: Command, body: bytes | dict[str, Any], way: Transport = Transport.WORD) -> CommandAnswer:
    if isinstance(body, dict):
        return CommandAnswer("s", command, Transport.ADMIN, json.dumps(body).encode(), 0)
    return CommandAnswer("s", command, way, body, 0)


def signed(session: int) -> int:
    return session - (1 << 64) if session >> 63 else session
