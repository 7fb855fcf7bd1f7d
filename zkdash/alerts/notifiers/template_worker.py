"""The limit of CPU time for a template, under the name that docs/reference/extending.md lists."""

from zkdash.common.worker import SECONDS as SECONDS
