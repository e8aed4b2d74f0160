{{- if not .Values.devicePluginOnly }}
{{- $enabled := include "vgpu.enabled" . | fromYaml }}
# A share of a GPU.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: vgpu-manager
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'vgpu'
    {{- if get $enabled "driver-memory-limits" }}
    - cel:
        expression: "!has(device.attributes['manager.nvidia.com'].memoryOnly)"
    {{- end }}
---
# A whole GPU.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: gpu-manager
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'gpu'
  {{- if get $enabled "extended-resource" }}
  extendedResourceName: nvidia.com/gpu
  {{- end }}
---
# A MIG device.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: mig-manager
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'
---
# All GPUs of a node, for monitoring. It requires `adminAccess`, and occupies nothing.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: gpu-admin
  labels:
    app.kubernetes.io/name: vgpu-manager
    app.kubernetes.io/part-of: vgpu-manager
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'admin'
{{- if get $enabled "extended-resource" }}
{{- range regexFindAll `\dg\.\d+gb\S*` (.Files.Get "files/mig-profiles.txt") -1 }}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: mig-manager-{{ replace "+" "." . }}
  labels:
    {{- include "vgpu.labels" $ | nindent 4 }}
spec:
  extendedResourceName: nvidia.com/mig-{{ replace "+" "." . }}
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'
    - cel:
        expression: device.attributes['manager.nvidia.com'].profile == '{{ . }}'
{{- end }}
{{- end }}
{{- if get $enabled "driver-memory-limits" }}
---
# A share without the enforcement library.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: vgpu-memory-only
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'vgpu'
    - cel:
        expression: has(device.attributes['manager.nvidia.com'].memoryOnly)
{{- end }}
{{- if get $enabled "gpu-hotplug" }}
---
# No GPU: shares can be attached to the container while it runs.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: vgpu-hotplug
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'hotplug'
{{- end }}
{{- if get $enabled "nvidia-device-classes" }}
---
# An alias of gpu-manager.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: gpu.nvidia.com
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'gpu'
---
# An alias of mig-manager.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: mig.nvidia.com
  labels:
    {{- include "vgpu.labels" . | nindent 4 }}
spec:
  selectors:
    - cel:
        expression: device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'
{{- end }}
{{- end }}
