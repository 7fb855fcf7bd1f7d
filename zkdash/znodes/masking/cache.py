"""Mask values within limits of time and memory, away from the event loop, and each only once."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import time
from collections.abc import Callable, Hashable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from threading import Lock

from cachetools import LRUCache

from zkdash.common.worker import Failed, Unavailable, run_limited_async
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import NOT_CHECKED, TOO_MANY_CANDIDATES, MaskedValue, mask, mask_within_budget
from zkdash.znodes.masking.fields import TooMuchWork, WorkBudget
from zkdash.znodes.masking.rules import MaskingRules

THREADS = 2
"""More threads would only compete with the event loop."""
MIN_CACHED_BYTES = 4096
"""Masking shorter text is faster than looking it up in the cache."""
MAX_QUICK_CHECKS = 1000
"""How many names and texts are checked in such a text without the limits of a process. This takes up to 50 ms."""
MAX_CACHE_BYTES = 16 * 1024 * 1024
TIME_SLICE_S = 0.02
"""After this time, a caller with many values lets the next caller have the thread."""
MAX_VALUES_PER_BATCH = 50
"""How many short values go to a process together. So many ordinary ones are still quick."""
_POOL = ThreadPoolExecutor(THREADS, thread_name_prefix="masking")


async def run_on_masking_thread[T](work: Callable[..., T], *arguments: object) -> T:
    """Run `work` on a thread reserved for masking, so that it doesn't delay sign-ins and page rendering.

    Everybody's masking needs these threads, so `work` must be quick, and must not wait for a limited process.
    """
    return await asyncio.get_running_loop().run_in_executor(_POOL, work, *arguments)


@dataclass(frozen=True, slots=True)
class _Unmasked:
    """A value that needs a limited process, with its key in the cache."""

    path: str
    value: bytes
    key: Hashable


class MaskedValues:
    """A cache of masked values. They are found by their content, so it doesn't matter where and when they were read.

    Keeps the most recently used values, up to `max_bytes` bytes.
    """

    def __init__(self, max_bytes: int = MAX_CACHE_BYTES) -> None:
        self._masked_by_key: LRUCache[Hashable, bytes | None] = LRUCache(max_bytes, getsizeof=_count_cached_bytes)
        """None for a value without secrets."""
        self._lock = Lock()
        self._task_by_key: dict[Hashable, asyncio.Task[bytes]] = {}
        """The values that are being masked, so that everybody who looks at one waits for the same result."""

    async def mask(self, value: bytes, path: str, rules: MaskingRules) -> bytes:
        """Like the function `mask`, in a limited process unless it's certainly quick.

        A value is hidden completely if it exceeds the limits, and for this time only if no process is available.
        """
        (masked,) = await self.mask_all([(path, value)], rules)
        return masked

    async def mask_all(self, paths_and_values: Sequence[tuple[str, bytes]], rules: MaskingRules) -> list[bytes]:
        """Mask many values, given as (path, value)."""
        results: list[bytes | _Unmasked] = []
        while len(results) < len(paths_and_values):
            results += await run_on_masking_thread(
                self._mask_for_one_time_slice, paths_and_values[len(results) :], rules
            )

        unmasked = [result for result in results if isinstance(result, _Unmasked)]
        masked_by_key = await self._mask_in_processes(unmasked, rules)
        return [masked_by_key[result.key] if isinstance(result, _Unmasked) else result for result in results]

    def _mask_for_one_time_slice(
        self, paths_and_values: Sequence[tuple[str, bytes]], rules: MaskingRules
    ) -> list[bytes | _Unmasked]:
        """Mask as many of the first values as TIME_SLICE_S allows, at least one."""
        deadline = time.monotonic() + TIME_SLICE_S
        results = []
        for path, value in paths_and_values:
            results.append(self._mask_quickly(path, value, rules))
            if time.monotonic() > deadline:
                break
        return results

    def _mask_quickly(self, path: str, value: bytes, rules: MaskingRules) -> bytes | _Unmasked:
        """Mask a value if it's cached or certainly quick."""
        if not value or not rules.config.enabled or isinstance(value, MaskedValue):
            return value
        if not rules.may_depend_on_path(path) and not rules.may_have_secrets(value):
            return value
        if len(value) < MIN_CACHED_BYTES and value.isascii():
            with contextlib.suppress(TooMuchWork):
                return mask_within_budget(
                    WorkBudget(checks_left=MAX_QUICK_CHECKS, bytes_left=len(value)), value, path, rules
                )

        relevant_path = path if rules.may_depend_on_path(path) else ""
        key = rules, relevant_path, hashlib.sha256(value).digest()
        unmasked = _Unmasked(path, value, key)
        return self._find_cached(unmasked) or unmasked

    async def _mask_in_processes(
        self, unmasked_values: Sequence[_Unmasked], rules: MaskingRules
    ) -> dict[Hashable, bytes]:
        """Return the masked values by key. Short ones go to a process together, because each call takes a while."""
        masked_by_key: dict[Hashable, bytes] = {}
        short_values = [unmasked for unmasked in unmasked_values if len(unmasked.value) < MIN_CACHED_BYTES]
        if len(short_values) > 1:
            for start in range(0, len(short_values), MAX_VALUES_PER_BATCH):
                masked_by_key |= await self._mask_batch(short_values[start : start + MAX_VALUES_PER_BATCH], rules)

        for unmasked in unmasked_values:
            if unmasked.key not in masked_by_key:
                masked_by_key[unmasked.key] = self._find_cached(unmasked) or await self._mask_or_await_running(
                    unmasked, rules
                )
        return masked_by_key

    async def _mask_batch(self, unmasked_values: Sequence[_Unmasked], rules: MaskingRules) -> dict[Hashable, bytes]:
        """Return the masked values by key; nothing if one of them exceeds the limits."""
        try:
            values = await run_limited_async(
                _mask_each, [(unmasked.path, unmasked.value) for unmasked in unmasked_values], rules
            )
        except Unavailable:
            return {unmasked.key: MaskedValue(MARK_BYTES, [NOT_CHECKED]) for unmasked in unmasked_values}
        except Failed:
            return {}
        return {
            unmasked.key: self._add_to_cache(unmasked, masked)
            for unmasked, masked in zip(unmasked_values, values, strict=True)
        }

    async def _mask_or_await_running(self, unmasked: _Unmasked, rules: MaskingRules) -> bytes:
        """Mask a value, or wait for the caller that does. If a caller is cancelled, the result is still cached."""
        key = asyncio.get_running_loop(), unmasked.key
        task = self._task_by_key.get(key)
        if task is None:
            task = self._task_by_key[key] = asyncio.create_task(self._mask_alone_in_process(unmasked, rules))
            task.add_done_callback(lambda _: self._task_by_key.pop(key))

        masked = await asyncio.shield(task)
        return masked if isinstance(masked, MaskedValue) else unmasked.value

    async def _mask_alone_in_process(self, unmasked: _Unmasked, rules: MaskingRules) -> bytes:
        try:
            masked = await run_limited_async(mask, unmasked.value, unmasked.path, rules)
        except Unavailable:
            return MaskedValue(MARK_BYTES, [NOT_CHECKED])
        except Failed:
            masked = MaskedValue(MARK_BYTES, [TOO_MANY_CANDIDATES])
        return self._add_to_cache(unmasked, masked)

    def _find_cached(self, unmasked: _Unmasked) -> bytes | None:
        with self._lock:
            if unmasked.key not in self._masked_by_key:
                return None
            return self._masked_by_key[unmasked.key] or unmasked.value

    def _add_to_cache(self, unmasked: _Unmasked, masked: bytes) -> bytes:
        """Remember a masked value, and return it, or the value itself if it has no secrets."""
        with self._lock, contextlib.suppress(ValueError):  # if it's larger than the whole cache
            self._masked_by_key[unmasked.key] = masked if isinstance(masked, MaskedValue) else None
        return masked if isinstance(masked, MaskedValue) else unmasked.value


def _count_cached_bytes(masked: bytes | None) -> int:
    """Return an entry's size. The minimum limits the number of entries."""
    return max(len(masked or b""), MIN_CACHED_BYTES)


def _mask_each(paths_and_values: Sequence[tuple[str, bytes]], rules: MaskingRules) -> list[bytes]:
    return [mask(value, path, rules) for path, value in paths_and_values]


MASKING_CACHE = MaskedValues()
