"""What ZooKeeper and Keeper answer to `srvr` and `mntr`."""

from __future__ import annotations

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
