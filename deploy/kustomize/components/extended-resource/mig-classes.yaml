# Generated from deploy/helm/vgpu/files/mig-profiles.txt by `make chart`. Do not edit.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.5gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.5gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.5gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.6gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.6gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.6gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.10gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.10gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.10gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.12gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.12gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.12gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.18gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.18gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.18gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.20gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.20gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.20gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.23gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.23gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.23gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.24gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.24gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.24gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.34gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.34gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.34gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.35gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.35gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.35gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.36gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.36gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.36gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.45gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.45gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.45gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.47gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.47gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.47gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.67gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.67gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.67gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.70gb}
spec:
  extendedResourceName: nvidia.com/mig-1g.70gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.70gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.10gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.10gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.10gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.12gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.12gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.12gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.20gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.20gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.20gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.24gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.24gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.24gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.35gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.35gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.35gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.36gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.36gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.36gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.45gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.45gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.45gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.47gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.47gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.47gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.48gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.48gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.48gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.67gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.67gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.67gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.70gb}
spec:
  extendedResourceName: nvidia.com/mig-2g.70gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.70gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.20gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.20gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.20gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.40gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.40gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.40gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.47gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.47gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.47gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.48gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.48gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.48gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.71gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.71gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.71gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.72gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.72gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.72gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.90gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.90gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.90gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.93gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.93gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.93gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.95gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.95gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.95gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.135gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.135gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.135gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-3g.139gb}
spec:
  extendedResourceName: nvidia.com/mig-3g.139gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '3g.139gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.20gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.20gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.20gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.24gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.24gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.24gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.40gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.40gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.40gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.47gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.47gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.47gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.48gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.48gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.48gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.71gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.71gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.71gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.72gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.72gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.72gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.90gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.90gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.90gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.93gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.93gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.93gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.95gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.95gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.95gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.96gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.96gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.96gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.135gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.135gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.135gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.139gb}
spec:
  extendedResourceName: nvidia.com/mig-4g.139gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.139gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.40gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.40gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.40gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.80gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.80gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.80gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.94gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.94gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.94gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.96gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.96gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.96gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.141gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.141gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.141gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.144gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.144gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.144gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.180gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.180gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.180gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.186gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.186gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.186gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.189gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.189gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.189gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.269gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.269gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.269gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-7g.278gb}
spec:
  extendedResourceName: nvidia.com/mig-7g.278gb
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '7g.278gb'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.5gb.me}
spec:
  extendedResourceName: nvidia.com/mig-1g.5gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.5gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.6gb.me}
spec:
  extendedResourceName: nvidia.com/mig-1g.6gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.6gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.10gb.me}
spec:
  extendedResourceName: nvidia.com/mig-1g.10gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.10gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.12gb.me}
spec:
  extendedResourceName: nvidia.com/mig-1g.12gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.12gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.18gb.me}
spec:
  extendedResourceName: nvidia.com/mig-1g.18gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.18gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.23gb.me}
spec:
  extendedResourceName: nvidia.com/mig-1g.23gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.23gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.24gb.me}
spec:
  extendedResourceName: nvidia.com/mig-1g.24gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.24gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.34gb.me}
spec:
  extendedResourceName: nvidia.com/mig-1g.34gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.34gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.35gb.me}
spec:
  extendedResourceName: nvidia.com/mig-1g.35gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.35gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.12gb.me}
spec:
  extendedResourceName: nvidia.com/mig-2g.12gb.me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.12gb+me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.24gb.gfx}
spec:
  extendedResourceName: nvidia.com/mig-1g.24gb.gfx
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.24gb+gfx'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.24gb.me.all}
spec:
  extendedResourceName: nvidia.com/mig-1g.24gb.me.all
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.24gb+me.all'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-1g.24gb-me}
spec:
  extendedResourceName: nvidia.com/mig-1g.24gb-me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '1g.24gb-me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.48gb.gfx}
spec:
  extendedResourceName: nvidia.com/mig-2g.48gb.gfx
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.48gb+gfx'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.48gb.me.all}
spec:
  extendedResourceName: nvidia.com/mig-2g.48gb.me.all
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.48gb+me.all'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-2g.48gb-me}
spec:
  extendedResourceName: nvidia.com/mig-2g.48gb-me
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '2g.48gb-me'"}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: mig-manager-4g.96gb.gfx}
spec:
  extendedResourceName: nvidia.com/mig-4g.96gb.gfx
  selectors:
    - cel: {expression: "device.driver == 'manager.nvidia.com' && device.attributes['manager.nvidia.com'].type == 'mig'"}
    - cel: {expression: "device.attributes['manager.nvidia.com'].profile == '4g.96gb+gfx'"}
