"""Record who changed which znode, when, and its previous value.

`subtree.py` follows one recorded subtree: a persistent recursive watch names what changed, and a read returns the new
value. After each gap (a start, a reconnect, too many changes at once) it reads the whole subtree and records the
differences. `changes.py` combines the watch's messages and the read into changes, `frequent.py` holds back those of
busy znodes, and `writers.py` asks the servers which client made them. `service.py` starts and stops the recorders,
deletes old changes and reads recorded changes for pages.

ZooKeeper's watches don't name the writer, and a znode may change several times before it's read. Missing details are
recorded as unknown. Values are masked before they are stored (`masked_rows.py`).

`listening.py` does the same for clusters with the option `observer`, from the transactions themselves.
"""
