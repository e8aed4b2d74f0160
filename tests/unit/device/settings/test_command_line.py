"""NVIDIA's flags among the process's own options."""

import pytest

from vgpu_daemon import options
from vgpu_device.settings.command_line import describe_flags, parse_command_line
from vgpu_device.settings.flags import FLAGS


def test_nvidias_flags_are_taken_out_and_the_other_words_stay_in_their_order() -> None:
    split = parse_command_line(
        ["--run-dir", "/run/x", "--fail-on-init-error", "--node-name=a", "-mps-root", "", "--pass-device-specs=false", "--help"]
    )

    assert split.others == ("--run-dir", "/run/x", "--node-name=a", "--help")
    assert {flag.names[0]: values for flag, values in split.given.items()} == {
        "fail-on-init-error": ("true",),
        "mps-root": ("",),
        "pass-device-specs": ("false",),
    }


def test_no_two_settings_have_a_name_in_common() -> None:
    for names in ([n for f in FLAGS for n in f.names], [n for f in FLAGS for n in f.variables], [f.key for f in FLAGS if f.key]):
        assert len(names) == len(set(names))


def test_help_names_each_flag_of_nvidias_with_variable_key_and_default(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        options.parse("vgpu-device-plugin", [options.RUN_DIR], ["--help"], {}, describe_flags())

    shown = capsys.readouterr().out
    assert "  --run-dir RUN_DIR" in shown
    assert "\n  --mig-strategy\n        how MIG devices are advertised: `none`, " in shown
    assert "[MIG_STRATEGY; flags.migStrategy; default none]" in shown
    assert all(f"--{flag.names[0]}" in shown for flag in FLAGS)
