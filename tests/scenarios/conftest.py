"""The browser of tests/browser, for scenarios too."""

from tests.browser.conftest import _same, browser, chromium, patient_expectations, same_page  # noqa: F401  # fixtures
