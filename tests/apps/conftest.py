from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.services.application_desk import ApplicationDesk, application_desk


@pytest.fixture
async def desk(tmp_path: Path) -> AsyncIterator[ApplicationDesk]:
    async with application_desk(tmp_path) as desk:
        yield desk
