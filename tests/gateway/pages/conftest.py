"""The pages in a browser."""

import pytest
from browser import browser


@pytest.fixture
def page(tmp_path):
    with browser(tmp_path / "downloads") as page:
        yield page
