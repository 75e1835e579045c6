"""Each codec is the compiled one where that was built, and the reference otherwise."""

import importlib.util
import sys
from types import ModuleType

import pytest

from node.message import codec as message_codec
from node.protocols.amqp091.wire import codec
from node.session.publishing import sorter, sorter_reference
from tests.protocols.amqp091.wire.streams import CODECS, MESSAGE_CODECS


def test_codec_is_the_compiled_one_where_it_was_built() -> None:
    assert (len(CODECS) == 2) == codec.COMPILED == sorter.COMPILED
    assert codec.scan is CODECS[-1].scan
    assert message_codec.skip is MESSAGE_CODECS[-1].skip


@pytest.mark.parametrize(
    ("module", "reference", "function"),
    [
        (codec, CODECS[0], "scan"),
        (message_codec, MESSAGE_CODECS[0], "skip"),
        (sorter, sorter_reference, "sort_runs"),
    ],
)
def test_codec_is_the_reference_without_a_compiler(
    monkeypatch: pytest.MonkeyPatch, module: ModuleType, reference: ModuleType, function: str
) -> None:
    monkeypatch.setitem(sys.modules, "._".join(module.__name__.rsplit(".", 1)), None)
    spec = importlib.util.spec_from_file_location("codec_without_compiler", module.__file__)
    assert spec is not None
    assert spec.loader is not None
    chosen = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(chosen)
    assert chosen.COMPILED is False
    assert getattr(chosen, function) is getattr(reference, function)
