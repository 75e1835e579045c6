"""One build of the load generator. It takes longer than all other tests here, so those that need it are long."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from bench import generator


@pytest.fixture(scope="package")
def program(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """It is not optimised, and a warning fails the build."""
    if shutil.which("cc") is None:
        pytest.skip("no C compiler")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(generator, "BUILT", tmp_path_factory.mktemp("generator"))
        patch.setattr(generator, "FLAGS", ("-O0", *generator.FLAGS[1:], "-Werror"))
        yield generator.build()
