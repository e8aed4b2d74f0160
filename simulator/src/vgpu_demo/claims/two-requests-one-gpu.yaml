# Two requests in one container. The scheduler has allocated GPU 7 for both, so the container gets the sum: 12 GiB and 35 % of GPU
# 7.
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: two-requests, namespace: research, uid: 7c1de5a0-0b6f-4f0e-9f49-52b3b7a4a103, resourceVersion: "48312"}
spec:
  devices:
    requests:
    - name: model
      exactly: {deviceClassName: vgpu-manager, allocationMode: ExactCount, count: 1, capacity: {requests: {cores: "20", memory: 8Gi}}}
    - name: cache
      exactly: {deviceClassName: vgpu-manager, allocationMode: ExactCount, count: 1, capacity: {requests: {cores: "15", memory: 4Gi}}}
status:
  reservedFor:
  - {resource: pods, name: inference-0, uid: 2f4b3d0e-95d0-4c7e-8ef1-4a6f3c0b9d03}
  allocation:
    devices:
      results:
      - {request: model, driver: manager.nvidia.com, pool: node-a, device: vgpu-7, shareID: 9d3f6f0c-52a6-4d2e-8b6e-1c1c4f7b6a07, consumedCapacity: {cores: "20", memory: 8Gi}}
      - {request: cache, driver: manager.nvidia.com, pool: node-a, device: vgpu-7, shareID: 9d3f6f0c-52a6-4d2e-8b6e-1c1c4f7b6a08, consumedCapacity: {cores: "15", memory: 4Gi}}
    nodeSelector: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [node-a]}]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: inference-0, namespace: research, uid: 2f4b3d0e-95d0-4c7e-8ef1-4a6f3c0b9d03}
spec:
  nodeName: node-a
  resourceClaims: [{name: gpu, resourceClaimName: two-requests}]
  containers:
  - {name: serve, image: busybox, resources: {claims: [{name: gpu}]}}
