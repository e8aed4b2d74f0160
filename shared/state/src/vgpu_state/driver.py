"""The name of this DRA driver, and the names of its device attributes, DeviceClasses, labels and taints."""

from typing import Final

NAME: Final = "manager.nvidia.com"
# An attribute of shares: their node also prepares them without NRI, which supports fewer features.
WORKS_WITHOUT_NRI: Final = "worksWithoutNri"
# An attribute of shares: their node accepts extensions.
RESIZABLE: Final = "resizable"
# An attribute of shares: by how much their capacity is lowered for processes outside pods.
HELD_BACK_MIB: Final = "heldBackMiB"
# An attribute of shares: the GPU driver enforces their memory limit in the kernel.
DRIVER_LIMITS_MEMORY: Final = "driverLimitsMemory"
# An attribute of shares that have no enforcement library, and the only DeviceClass that selects them.
MEMORY_ONLY: Final = "memoryOnly"
MEMORY_ONLY_CLASS: Final = "vgpu-memory-only"
MEMORY_ONLY_CORES: Final = "1"  # the default; nothing enforces them, so a share must not reserve the whole GPU
# The name and the type of the device by which a container opts in to attached GPUs, and its DeviceClass.
HOTPLUG_DEVICE: Final = "hotplug"
HOTPLUG_CLASS: Final = "vgpu-hotplug"
# The name and the type of the device that gives admin access to all GPUs of a node, and its DeviceClass.
ADMIN_DEVICE: Final = "admin"
ADMIN_CLASS: Final = "gpu-admin"
# The devices that stand for no particular GPU, and occupy none.
NOT_GPUS: Final = (HOTPLUG_DEVICE, ADMIN_DEVICE)
OPT_OUT_LABEL: Final = f"{NAME}/webhook"  # the webhook skips a namespace where it is "off"
OLD_NAMES_MARK: Final = f"{NAME}/old-names"  # the label and annotation of a pod converted from legacy resource names
# The taint of a device whose kind the node's pool no longer has. The device stays published for the claims that hold it.
RETIRED_KIND_TAINT: Final = f"{NAME}/retired-kind"
# The taint of all devices of a node whose state or CDI directory is full or read-only. Its value is the name of the errno.
DISK_TAINT: Final = f"{NAME}/disk-unwritable"
# The taint of a device that the scheduler counts as free, but that the node keeps reserved for an earlier pod.
STILL_IN_USE_TAINT: Final = f"{NAME}/still-in-use"
# The taints that a resize tolerates.
TAINTS_THAT_ALLOW_GROWTH: Final = (RETIRED_KIND_TAINT, STILL_IN_USE_TAINT)
# The taints of a MIG placement that the pool no longer publishes, and of one that overlaps an instance which cannot be removed.
MIG_RETIRED_TAINT: Final = f"{NAME}/mig-retired"
MIG_BLOCKED_TAINT: Final = f"{NAME}/mig-blocked"
# The taint of a node that cannot serve yet. Cluster Autoscaler recognizes the prefix. components/startup-taint has the key too.
STARTUP_TAINT: Final = "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager"
# The start of the name of each Job and claim of the self-test. The chart's policy vgpu-test has it too.
SELFTEST_PREFIX: Final = "vgpu-selftest-"
