"""Parses all of NVIDIA's settings into one validated value. Flags override the environment, which overrides the file.

Source: k8s-device-plugin, api/config/v1/config.go for the precedence, cmd/nvidia-device-plugin/main.go for the checks.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from vgpu_device.settings import flags
from vgpu_device.settings.command_line import parse_command_line
from vgpu_device.settings.document import Value, parse_document
from vgpu_device.settings.flags import Flag
from vgpu_device.settings.given import RawSetting
from vgpu_device.settings.keys import validate_keys
from vgpu_device.settings.sharing import parse_sharing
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
from vgpu_kube.pools.selection import Fallback, Selection
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import shown

_VERSION = "v1"
_ROOT = PurePosixPath("/")
_NO_FILE = PurePosixPath("/dev/null")
_SINGLE_FILE = "config.yaml"
_EXTRAS = {Extra.GDRCOPY: flags.GDRCOPY, Extra.GDS: flags.GDS, Extra.MOFED: flags.MOFED}


@dataclass(frozen=True, slots=True, kw_only=True)
class Parsed:
    """The settings, the path of their file (/dev/null if none is set), and a warning for each value without effect."""

    settings: Settings
    config_file: PurePosixPath = _NO_FILE
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedConfigurations:
    """Where the configurations of the node pools are, and how a node selects one."""

    directory: PurePosixPath
    selection: Selection


def parse_settings(argv: Sequence[str], environ: Mapping[str, str], document: bytes = b"") -> Parsed:
    """Parses the settings. `document` is the content of the configuration file. `argv` may also have other flags.

    Raises:
        MalformedInput: a value is malformed, or two are incompatible. The message says where they are written.
    """
    file = parse_document(document)
    _check_version(file)
    sources = _Sources(parse_command_line(argv).given, environ, file)
    sharing, warnings = parse_sharing(file)
    settings = _settings(sources, sharing)
    _check_mps(settings, sources)
    return Parsed(
        settings=settings,
        config_file=sources.of(flags.CONFIG_FILE).path() or _NO_FILE,
        warnings=(*validate_keys(file), *warnings, *_without_effect(sources), *_list_strategy_warnings(sources)),
    )


def parse_named_configurations(argv: Sequence[str], environ: Mapping[str, str]) -> NamedConfigurations | None:
    """Returns the named configurations, or None if no directory is set or the user has chosen another file.

    Raises:
        MalformedInput: a value is malformed.
    """
    sources = _Sources(parse_command_line(argv).given, environ, parse_document(b""))
    directory = sources.of(flags.CONFIG_DIR).path()
    if directory is None or sources.of(flags.CONFIG_FILE).path() not in (None, directory / _SINGLE_FILE):
        return None
    fallbacks = sources.of(flags.FALLBACK_STRATEGIES)
    selection = Selection(
        label=sources.of(flags.NODE_LABEL).text() or flags.NODE_LABEL.default,
        default=sources.of(flags.DEFAULT_CONFIG).text(),
        fallbacks=tuple(replace(fallbacks, texts=(word,)).choice(Fallback) for word in fallbacks.words()),
        single_file=_SINGLE_FILE,
    )
    return NamedConfigurations(directory=directory, selection=selection)


class _Sources:
    """The places where a setting may be set: the command line, the environment and the file."""

    def __init__(self, command_line: Mapping[Flag, tuple[str, ...]], environ: Mapping[str, str], file: Value) -> None:
        self._command_line = command_line
        self._environ = environ
        self._file = file

    def of(self, flag: Flag) -> RawSetting:
        """Returns the flag's value from the source with the highest precedence, or else its default."""
        if flag in self._command_line:
            return RawSetting(texts=self._command_line[flag], where=f"--{flag.names[0]}")
        for variable in flag.variables:
            if variable in self._environ:
                return RawSetting(texts=(self._environ[variable],), where=variable)
        value = self._file.at(flag.key) if flag.key else None
        if value is None:
            return RawSetting(texts=(flag.default,), where=f"--{flag.names[0]}")
        return RawSetting.list_in_file(value) if flag.is_list else RawSetting.in_file(value)


def _settings(sources: _Sources, sharing: Sharing | None) -> Settings:
    driver_root = sources.of(flags.DRIVER_ROOT).root() or _ROOT
    return Settings(
        mig_strategy=sources.of(flags.MIG_STRATEGY).choice(MigStrategy),
        fail_on_init_error=sources.of(flags.FAIL_ON_INIT_ERROR).switch(),
        driver_root=driver_root,
        dev_root=sources.of(flags.DEV_ROOT).root() or driver_root,
        container_driver_root=sources.of(flags.CONTAINER_DRIVER_ROOT).root() or _ROOT,
        list_strategies=sources.of(flags.DEVICE_LIST_STRATEGY).choices(ListStrategy),
        id_strategy=sources.of(flags.DEVICE_ID_STRATEGY).choice(IdStrategy),
        passes_device_nodes=sources.of(flags.PASS_DEVICE_SPECS).switch(),
        extras=frozenset(extra for extra, flag in _EXTRAS.items() if sources.of(flag).switch()),
        cdi_annotation_prefix=sources.of(flags.CDI_ANNOTATION_PREFIX).text(),
        shared_policy=sources.of(flags.SHARED_POLICY).choice(SharedPolicy),
        sharing=sharing,
        mps_root=sources.of(flags.MPS_ROOT).root(),
        imex_channels=_channels(sources.of(flags.IMEX_CHANNELS)),
        requires_imex=sources.of(flags.IMEX_REQUIRED).switch(),
        disabled_hooks=frozenset(sources.of(flags.CDI_DISABLE_HOOKS).words()),
    )


def _check_version(file: Value) -> None:
    version = file.at("version")
    if version is not None and version.text() not in ("", _VERSION):
        raise version.error(f"{shown(version.text())} is not a supported version; use {_VERSION}")


def _channels(given: RawSetting) -> tuple[int, ...]:
    words = given.words()
    if words not in ((), ("0",)):
        raise MalformedInput(
            f"{given.where}: found {', '.join(words)}; expected 0, the only channel available to containers, or []"
        )
    return tuple(int(word) for word in words)


def _check_mps(settings: Settings, sources: _Sources) -> None:
    if settings.sharing is None or settings.sharing.kind is not SharingKind.MPS:
        return
    if settings.mig_strategy is MigStrategy.MIXED:
        where = sources.of(flags.MIG_STRATEGY).where
        raise MalformedInput(f"{where}: mixed is incompatible with sharing.mps; set it to none, or use sharing.timeSlicing")
    if settings.mps_root is None:
        where = sources.of(flags.MPS_ROOT).where
        raise MalformedInput(f"{where}: sharing.mps needs a directory on the host; set flags.mpsRoot: /run/nvidia/mps")


def _without_effect(sources: _Sources) -> list[str]:
    given = ((flag, sources.of(flag)) for flag in flags.FLAGS if flag.instead)
    return [f"{value.where}: has no effect; {flag.instead}" for flag, value in given if value.text() != flag.default]


def _list_strategy_warnings(sources: _Sources) -> list[str]:
    given = sources.of(flags.DEVICE_LIST_STRATEGY)
    if given.texts:
        return []
    return [f"{given.where}: the list is empty, so allocated GPUs are not passed to containers; use cdi-cri"]
