"""Authentication and authorization: who may see and do what.

`service.py` identifies who sent a request, by a session cookie, a token, or the headers of a trusted proxy.
`permissions.py` has pure functions that decide what that person may see and do. Sessions and tokens are kept in memory;
the store only has hashes of their secrets. When somebody's permissions change, `Access.changed!` is published, and the
web server closes websockets that were opened with other permissions.

A share link shows what its owner may see at the moment it is opened, limited by the grants of its former owners, and
restricted to the view that was shared.
"""
