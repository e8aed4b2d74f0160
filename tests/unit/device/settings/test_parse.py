"""NVIDIA's settings from the command line, the environment and the file, as one value or one error."""

from pathlib import PurePosixPath

import pytest

from vgpu_device.settings.parse import Parsed, parse_settings
from vgpu_device.settings.values import (
    Extra,
    IdStrategy,
    ListStrategy,
    MigStrategy,
    Settings,
    SharedPolicy,
    Sharing,
    SharingKind,
)
from vgpu_state.errors import MalformedInput

EVERYTHING = """\
version: v1
flags:
  migStrategy: single
  failOnInitError: false
  nvidiaDriverRoot: /run/nvidia/driver
  gdrcopyEnabled: true
  gdsEnabled: true
  mofedEnabled: true
  mpsRoot: /run/nvidia/mps
  plugin:
    passDeviceSpecs: true
    deviceListStrategy: [cdi-cri, envvar]
    deviceIDStrategy: index
    cdiAnnotationPrefix: example.com/
    containerDriverRoot: /host
    sharedDevicesAllocationPolicy: packed
sharing:
  timeSlicing:
    renameByDefault: true
    failRequestsGreaterThanOne: true
    resources:
    - name: nvidia.com/gpu
      replicas: 10
imex:
  channelIDs: [0]
  required: true
"""


def rejection(document: str = "", *, argv: tuple[str, ...] = (), **environ: str) -> str:
    with pytest.raises(MalformedInput) as caught:
        parse_settings(argv, environ, document.encode())
    return str(caught.value)


@pytest.mark.parametrize("document", ["", "version: v1", "version:", "{}", "---\nversion: v1\n---\nversion: v2\n", "flags:\n"])
def test_omitted_settings_have_nvidias_defaults(document: str) -> None:
    assert parse_settings([], {}, document.encode()) == Parsed(settings=Settings())


def test_every_setting_of_the_file_is_taken_up() -> None:
    assert parse_settings([], {}, EVERYTHING.encode()) == Parsed(
        settings=Settings(
            mig_strategy=MigStrategy.SINGLE,
            fail_on_init_error=False,
            driver_root=PurePosixPath("/run/nvidia/driver"),
            dev_root=PurePosixPath("/run/nvidia/driver"),
            container_driver_root=PurePosixPath("/host"),
            list_strategies=(ListStrategy.ENVVAR, ListStrategy.CDI_CRI),
            id_strategy=IdStrategy.INDEX,
            passes_device_nodes=True,
            extras=frozenset({Extra.GDRCOPY, Extra.GDS, Extra.MOFED}),
            cdi_annotation_prefix="example.com/",
            shared_policy=SharedPolicy.PACKED,
            sharing=Sharing(kind=SharingKind.TIME_SLICING, replicas={"nvidia.com/gpu": 10}, renames=True, fails_above_one=True),
            mps_root=PurePosixPath("/run/nvidia/mps"),
            imex_channels=(0,),
            requires_imex=True,
        )
    )


def test_json_is_read_as_yaml_is() -> None:
    document = '{\n\t"version": "v1",\n\t"flags": {"migStrategy": "mixed", "plugin": {"deviceListStrategy": "volume-mounts"}}\n}'

    assert parse_settings([], {}, document.encode()) == Parsed(
        settings=Settings(mig_strategy=MigStrategy.MIXED, list_strategies=(ListStrategy.VOLUME_MOUNTS,))
    )


def test_the_command_line_wins_over_the_environment_and_that_over_the_file() -> None:
    document = "flags: {migStrategy: single, plugin: {deviceIDStrategy: index, passDeviceSpecs: true}}"
    environ = {"MIG_STRATEGY": "mixed", "DEVICE_ID_STRATEGY": "uuid"}

    settings = parse_settings(["--mig-strategy=none"], environ, document.encode()).settings

    assert (settings.mig_strategy, settings.id_strategy, settings.passes_device_nodes) == (
        MigStrategy.NONE,
        IdStrategy.UUID,
        True,
    )


@pytest.mark.parametrize(
    ("argv", "environ"),
    [
        (["--driver-root", "/a", "--dev-root=/b", "--driver-root-ctr-path=/c"], {}),
        (["-nvidia-driver-root=/a", "--nvidia-dev-root", "/b", "--container-driver-root", "/c"], {}),
        ([], {"NVIDIA_DRIVER_ROOT": "/a", "NVIDIA_DEV_ROOT": "/b", "DRIVER_ROOT_CTR_PATH": "/c", "CONTAINER_DRIVER_ROOT": "/d"}),
        ([], {"NVIDIA_DRIVER_ROOT": "/a", "NVIDIA_DEV_ROOT": "/b", "CONTAINER_DRIVER_ROOT": "/c"}),
    ],
)
def test_each_setting_has_all_of_nvidias_names(argv: list[str], environ: dict[str, str]) -> None:
    settings = parse_settings(argv, environ).settings

    assert [str(path) for path in (settings.driver_root, settings.dev_root, settings.container_driver_root)] == ["/a", "/b", "/c"]


@pytest.mark.parametrize(
    ("argv", "environ"),
    [
        (["--device-list-strategy=cdi-cri", "--device-list-strategy=envvar"], {}),
        (["--device-list-strategy", "cdi-cri,envvar"], {}),
        ([], {"DEVICE_LIST_STRATEGY": "envvar, cdi-cri"}),
    ],
)
def test_a_list_is_written_with_commas_or_by_repetition(argv: list[str], environ: dict[str, str]) -> None:
    assert parse_settings(argv, environ).settings.list_strategies == (ListStrategy.ENVVAR, ListStrategy.CDI_CRI)


@pytest.mark.parametrize(
    ("word", "expected"), [("1", True), ("t", True), ("True", True), ("0", False), ("F", False), ("", False), ("FALSE", False)]
)
def test_a_truth_value_in_the_environment_is_one_of_gos_words(word: str, expected: bool) -> None:
    assert parse_settings([], {"FAIL_ON_INIT_ERROR": word}).settings.fail_on_init_error is expected


def test_a_key_in_another_case_counts_as_it_does_for_nvidia() -> None:
    assert parse_settings([], {}, b"flags: {migstrategy: mixed}") == Parsed(settings=Settings(mig_strategy=MigStrategy.MIXED))


def test_the_words_of_other_options_do_not_matter() -> None:
    assert parse_settings(["--run-dir", "/x", "--mig-strategy", "mixed"], {}).settings.mig_strategy is MigStrategy.MIXED


@pytest.mark.parametrize(
    ("document", "message"),
    [
        ("version: v2", "line 1, version: 'v2' is not a supported version; use v1"),
        ("version: 1", "line 1, version: '1' is not a supported version; use v1"),
        ("- version: v1", "line 1: expected a mapping, such as `version: v1`"),
        ("flags:\n  migStrategy: singel", "line 2, flags.migStrategy: found 'singel'; expected none, single or mixed"),
        ("flags:\n  migStrategy: [none]", "line 2, flags.migStrategy: expected a single value"),
        ("flags:\n\n  gdsEnabled: maybe", "line 3, flags.gdsEnabled: found 'maybe'; expected true or false"),
        (
            "flags:\n  plugin:\n    deviceListStrategy: [envvar, cdi]",
            "line 3, flags.plugin.deviceListStrategy: found 'envvar, cdi'; expected envvar, volume-mounts, cdi-annotations or "
            "cdi-cri",
        ),
        (
            "flags:\n  plugin:\n    deviceListStrategy: ''",
            "line 3, flags.plugin.deviceListStrategy: found ''; expected envvar, volume-mounts, cdi-annotations or cdi-cri",
        ),
        (
            "imex:\n  channelIDs: [0, 1]",
            "line 2, imex.channelIDs: found 0, 1; expected 0, the only channel available to containers, or []",
        ),
        ("flags:\n  plugin: {", "line 2: invalid YAML: did not find expected node content"),
        (
            "flags:\n\tmigStrategy: none",
            "line 2: invalid YAML: found character that cannot start any token; indent with spaces instead of tabs, "
            "and remove a leading ` or @",
        ),
    ],
)
def test_a_wrong_value_in_the_file_is_rejected_with_line_and_key(document: str, message: str) -> None:
    assert rejection(document) == message


def test_a_wrong_value_elsewhere_is_rejected_with_the_name_of_the_flag_or_the_variable() -> None:
    assert rejection(argv=("--mig-strategy=all",)) == "--mig-strategy: found 'all'; expected none, single or mixed"
    assert rejection(DEVICE_ID_STRATEGY="minor") == "DEVICE_ID_STRATEGY: found 'minor'; expected uuid or index"
    assert rejection(argv=("--mps-root",)) == "--mps-root has no value; use --mps-root=VALUE"


MPS = "sharing: {mps: {resources: [{name: gpu, replicas: 4}]}}\n"


def test_mps_is_rejected_with_mixed_mig_devices_and_without_a_directory() -> None:
    assert rejection(MPS, argv=("--mps-root=/m",), MIG_STRATEGY="mixed") == (
        "MIG_STRATEGY: mixed is incompatible with sharing.mps; set it to none, or use sharing.timeSlicing"
    )
    assert rejection(MPS) == "--mps-root: sharing.mps needs a directory on the host; set flags.mpsRoot: /run/nvidia/mps"


def test_what_has_no_meaning_here_is_accepted_with_a_warning() -> None:
    parsed = parse_settings(
        ["--cdi-feature-flags=x", "--nvidia-ctk-path", "/opt/nvidia-ctk"],
        {"KUBELET_SOCKET": "/k.sock"},
        b"flags:\n  deviceDiscoveryStrategy: tegra",
    )

    assert parsed == Parsed(
        settings=Settings(),
        warnings=(
            "line 2, flags.deviceDiscoveryStrategy: has no effect; GPUs are always discovered through NVML",
            "--nvidia-cdi-hook-path: has no effect; set VGPU_TOOLKIT_DIR to the directory of nvidia-cdi-hook",
            "--cdi-feature-flags: has no effect; the CDI spec is not generated by NVIDIA's library",
            "KUBELET_SOCKET: has no effect; set VGPU_KUBELET_DIR to kubelet's root directory",
        ),
    )


def test_the_configuration_file_is_named_by_flag_or_variable() -> None:
    assert parse_settings(["--config-file=/a"], {"CONFIG_FILE": "/b"}).config_file == PurePosixPath("/a")
    assert parse_settings([], {"CONFIG_FILE": "/b"}).config_file == PurePosixPath("/b")
    assert parse_settings([], {"CONFIG_FILE": ""}).config_file == PurePosixPath("/dev/null")
    assert parse_settings([], {}).config_file == PurePosixPath("/dev/null")


def test_cdi_hooks_can_be_disabled() -> None:
    assert parse_settings((), {"CDI_DISABLE_HOOKS": "enable-cuda-compat"}, b"").settings.disabled_hooks == {"enable-cuda-compat"}


def test_yaml_error_in_the_middle_of_the_file_has_its_line_number() -> None:
    assert "line 2:" in rejection("version: v1\nflags: a: b\nsharing: {}\nimex: {}\n")


def test_an_empty_list_of_strategies_is_served_with_a_warning() -> None:
    parsed = parse_settings([], {}, b"flags: {plugin: {deviceListStrategy: []}}")

    assert parsed.settings.list_strategies == ()
    assert parsed.warnings == (
        "line 1, flags.plugin.deviceListStrategy: the list is empty, so allocated GPUs are not passed to containers; use cdi-cri",
    )


def test_relative_roots_start_at_the_root_directory() -> None:
    document = "flags: {nvidiaDriverRoot: run/driver, nvidiaDevRoot: ., mpsRoot: ./mps, plugin: {containerDriverRoot: driver}}"

    settings = parse_settings([], {}, document.encode()).settings

    roots = settings.driver_root, settings.dev_root, settings.mps_root, settings.container_driver_root
    assert list(map(str, roots)) == ["/run/driver", "/", "/mps", "/driver"]


def test_a_relative_configuration_file_is_rejected() -> None:
    with pytest.raises(MalformedInput, match="CONFIG_FILE: found 'config'; expected an absolute path"):
        parse_settings([], {"CONFIG_FILE": "config"})
