"""Explain why clients lost their sessions.

`known.py` gathers what transactions and the servers' answers tell about each session, `verdict.py` decides from that
why sessions were lost, and `service.py` asks the servers, stores the answers and announces them.
"""
