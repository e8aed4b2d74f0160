"""Released names that were renamed work from one table."""

import importlib
import pickle
import subprocess
import sys
import zipfile

import pytest

from vgpu_state.renamed import importer
from vgpu_state.renamed.table import RENAMES

_SOURCE = """
class EventHandler:
    def __init__(self, *, prefix=""): self.prefix = prefix
    def on_event(self, event): return self.prefix + event
    def dispatch(self, event): return self.on_event(event)
    @property
    def is_idle(self): return True
def validate(value, *, strict): return (value, strict)
POLL_S = 1
def period(): return POLL_S
"""
_METHODS = """
def shout(handler, event): return handler.on_event(event.upper())
length = property(lambda handler: len(handler.prefix))
"""
_ENTRIES = (
    "Ear=EventHandler judge=validate LOOK_S=POLL_S EventHandler.heard=on_event EventHandler.rests=is_idle "
    "Ratio=fractions:Fraction EventHandler.shout=renamed_methods:shout EventHandler.length=renamed_methods:length"
)


@pytest.fixture(params=["directory", "zip file"])
def sample(request, tmp_path, monkeypatch):
    (tmp_path / "renamed_methods.py").write_text(_METHODS)
    monkeypatch.syspath_prepend(tmp_path)
    if request.param == "directory":
        (tmp_path / "renamed_sample.py").write_text(_SOURCE)
    else:
        with zipfile.ZipFile(tmp_path / "plugin.zip", "w") as archive:
            archive.writestr("renamed_sample.py", _SOURCE)
        monkeypatch.syspath_prepend(tmp_path / "plugin.zip")
    monkeypatch.setitem(RENAMES, "renamed_sample", _ENTRIES)
    importer.install()
    yield importlib.import_module("renamed_sample")
    del sys.modules["renamed_sample"]
    sys.modules.pop("renamed_methods", None)


def test_old_names_import_pass_isinstance_and_accept_their_keywords(sample):
    from renamed_sample import Ear, Ratio, judge

    assert isinstance(sample.EventHandler(), Ear)
    assert (Ear(prefix="got ").heard(event="Xid"), Ear().rests) == ("got Xid", True)
    assert judge(value=1, strict=True) == (1, True)
    assert Ratio(1, 2) == 0.5
    assert pickle.loads(b"crenamed_sample\nEar\n.") is sample.EventHandler


def test_assigning_to_an_old_name_reaches_the_code(sample):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sample, "LOOK_S", 5)
        assert (sample.period(), sample.LOOK_S) == (5, 5)

    assert (sample.period(), sample.LOOK_S) == (1, 1)


def test_an_unknown_name_is_still_an_error(sample):
    with pytest.raises(ImportError, match="cannot import name 'Nose' from 'renamed_sample'"):
        from renamed_sample import Nose  # noqa: F401


def test_a_subclass_may_override_a_method_by_either_name(sample):
    class Old(sample.Ear):
        def heard(self, event):
            return super().heard(event).upper()

    class New(sample.EventHandler):
        def on_event(self, event):
            return event * 2

    assert (Old().dispatch("xid"), New().heard("xid")) == ("XID", "xidxid")


@pytest.mark.parametrize("package", sorted({module.partition(".")[0] for module in RENAMES}))
def test_old_names_work_in_the_first_module_that_a_program_imports(package):
    module = next(module for module in RENAMES if module.partition(".")[0] == package)
    old = RENAMES[module].partition("=")[0]
    program = f"import {module}; {module}.{old}; print('found')"

    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)

    assert (done.stdout, done.stderr) == ("found\n", "")


def test_a_method_of_another_module_is_imported_at_its_first_use(sample):
    assert "renamed_methods" not in sys.modules

    assert (sample.Ear(prefix="got ").shout("xid"), sample.Ear(prefix="ab").length) == ("got XID", 2)
    assert sample.EventHandler.shout is sys.modules["renamed_methods"].shout
