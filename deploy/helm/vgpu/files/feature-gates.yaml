# dra-plugin's feature gates. See docs/reference/flags.md#feature-gates.
# The value that is not the default: `setBy` is the component that sets it, and `needs` the component without which it cannot work.
# `requires`: the gate that must be enabled with this one. `fixed`: not implemented, so only the default is accepted.
VGPUSupport: {default: true}
NRISupport: {default: true, setBy: without-nri, needs: without-nri, requires: VGPUSupport}
DevicePluginClientMode: {default: true, setBy: cgroup-mode, requires: VGPUSupport}
NVMLDeviceHealthCheck: {default: true}
SharedSMUtilizationWatcher: {default: false, setBy: shared-loads, needs: shared-loads, requires: VGPUSupport}
DriverMemoryLimits: {default: false, setBy: driver-memory-limits, needs: driver-memory-limits, requires: VGPUSupport}
GPUHotplug: {default: false, setBy: gpu-hotplug, needs: gpu-hotplug, requires: NRISupport}
DynamicMIG: {default: false, needs: gpu-setup}
TimeSlicingSettings: {default: false, needs: gpu-setup}
MPSSupport: {default: false, needs: mps}
PassthroughSupport: {default: false, fixed: true}
DeviceMetadata: {default: false, fixed: true}
FabricManagerPartitioning: {default: false, fixed: true}
DRAListTypeAttributes: {default: false, fixed: true}
ConsumableShares: {default: false, fixed: true}
IMEXDaemonsWithDNSNames: {default: true, fixed: true}
ContextualLogging: {default: true, fixed: true}
