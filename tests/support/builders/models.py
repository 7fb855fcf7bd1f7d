"""Application models from captured trees, without a server."""

from __future__ import annotations

from tests.support.servers.replay import Captured, Replayed, tree
from zkdash.apps.application import Application, ApplicationStatus, application_types
from zkdash.apps.model import Model, build_reading
from zkdash.apps.reading import ApplicationReader
from zkdash.apps.search import find_applications


async def applications_of(name: str) -> list[Application]:
    """Return the applications in a tree."""
    return list((await find_applications(Replayed(tree(name)), tuple(application_types().values()))).applications)


async def statuses_of(znodes: tuple[Captured, ...], kind: str = "") -> list[ApplicationStatus]:
    """Return the applications in these znodes, or only those of a type. Unlike in the service, errors aren't caught."""
    server = Replayed(znodes)
    found = (await find_applications(server, tuple(application_types().values()))).applications
    statuses = []
    for application in found:
        if kind in ("", application.type.name):
            snapshot = await ApplicationReader(application).read(server)
            reading = build_reading([place.path for place in application.places], snapshot)
            if (model := application.type.read(reading)) is not None:
                statuses.append(ApplicationStatus(application, snapshot.at, model, reading.unclear))
    return statuses


async def model_of(name: str, kind: str) -> Model | None:
    """Return the model of the only application of this type in a tree."""
    statuses = await statuses_of(tree(name), kind)
    assert len(statuses) == 1, statuses
    assert statuses[0].unclear == ()
    return statuses[0].model
