"""On the PYTHONPATH, this gives Python the differences of macOS that zkdash/common/system.py allows for."""

import ctypes
import resource
import socket

OPEN_MAX = 10_240
real_setrlimit = resource.setrlimit
real_find_symbol = ctypes.CDLL.__getitem__


def setrlimit(kind, limits):
    soft_limit, _hard_limit = limits
    if kind in (resource.RLIMIT_AS, resource.RLIMIT_DATA) or (kind == resource.RLIMIT_NOFILE and soft_limit > OPEN_MAX):
        raise ValueError("current limit exceeds maximum limit")
    real_setrlimit(kind, limits)


def find_symbol(library, name):
    if name == "prctl":
        raise AttributeError("prctl: symbol not found")
    return real_find_symbol(library, name)


resource.setrlimit = setrlimit
ctypes.CDLL.__getitem__ = find_symbol
vars(socket).pop("TCP_USER_TIMEOUT", None)
