"""Writes src/share/layout.h from vgpu_state: the paths in a container, and the layouts of the limits file and the ledger."""

import struct
from collections.abc import Iterator, Mapping
from pathlib import Path

from vgpu_state import container_abi
from vgpu_state.files import builtin_ledger, vgpu_config

HEADER = Path(__file__).parent / "src/share/layout.h"

_C_TYPES = {"I": "uint32_t", "i": "int32_t", "Q": "uint64_t", "s": "char", "x": "char"}


def encode_header() -> str:
    modes = container_abi.CompatibilityMode
    client_mode = modes.CLIENT.number(sees_own_pids=False)
    empty = vgpu_config.Limits(
        pod_uid="", pod_name="", pod_namespace="", container_name="", driver_version="", cuda_version=(0, 0)
    )
    magic, version, region_bytes = struct.unpack_from("<3I", vgpu_config.encode_limits(empty))
    lines = [
        "/* Generated from vgpu_state by library/generate.py. Do not edit; run `make library-layout`. */",
        "#pragma once",
        "",
        "#include <stdint.h>",
        "",
        f'#define MANAGER_DIR "{container_abi.MANAGER_DIR}"',
        f'#define LIMITS_PATH "{container_abi.CONFIG_DIR}/vgpu.config"',
        f'#define PIDS_PATH "{container_abi.CONFIG_DIR}/pids.config"',
        f'#define TOTALS_PATH "{container_abi.CONFIG_DIR}/totals.config"',
        f'#define REGISTRY_PATH "{container_abi.REGISTRY_DIR}/socket.sock"',
        f'#define LEDGER_DIR "{container_abi.LEDGER_DIR}"',
        f'#define LEDGER_NAME "{Path(container_abi.LEDGER).name}"',
        f'#define REAL_DRIVER_NAME "{Path(container_abi.REAL_DRIVER).name}"',
        "",
        "enum {",
        f"    LIMITS_MAGIC = {magic:#x},",
        f"    LIMITS_VERSION = {version},",
        f"    LIMITS_FILE_BYTES = {vgpu_config.FILE_BYTES},",
        f"    LIMITS_SLOTS = {container_abi.MAX_DEVICES},",
        "};",
        "",
        "/* What the monitor knows of the ledger. */",
        "enum {",
        f"    LEDGER_VERSION = {builtin_ledger.VERSION},",
        f"    LEDGER_ROWS = {builtin_ledger.ROWS},",
        f"    LEDGER_HEADER_BYTES = {builtin_ledger.HEADER.size},",
        f"    LEDGER_ROW_BYTES = {builtin_ledger.ROW.size},",
        f"    LEDGER_MANAGED_COUNTER = {builtin_ledger.MANAGED_COUNTER},",
        f"    LEDGER_ROW_LOCKS = {builtin_ledger.LOCKS},",
        "};",
        "",
        "/* compatibility_mode has a mode if it has all of that mode's bits. */",
        "enum {",
        f"    MODE_REGISTERS = {client_mode},",
        f"    MODE_SEES_OWN_PIDS = {modes.CLIENT & modes.CGROUP_V1 & modes.CGROUP_V2},",
        "};",
        "",
        "struct limits_slot {",
        *_members(vgpu_config.SLOT_FIELDS),
        "};",
        "",
        "struct limits_file {",
        *_members(vgpu_config.HEAD_FIELDS),
        "    struct limits_slot slots[LIMITS_SLOTS];",
        "};",
        "",
        "/* Python packs the fields, so the compiler must add no padding. */",
        f'static_assert(sizeof(struct limits_file) == {region_bytes}, "the layout differs from vgpu_state\'s");',
    ]
    return "\n".join(lines) + "\n"


def _members(fields: Mapping[str, str]) -> Iterator[str]:
    for name, code in fields.items():
        length = f"[{struct.calcsize(code)}]" if code[:-1] else ""
        yield f"    {_C_TYPES[code[-1]]} {name}{length};"


if __name__ == "__main__":
    HEADER.write_text(encode_header())
