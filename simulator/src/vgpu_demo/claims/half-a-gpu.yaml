# Half of a GPU for a notebook: 40 GiB of memory and half of the compute of GPU 0. The scheduler has allocated the claim already.
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: half-a-gpu, namespace: research, uid: 7c1de5a0-0b6f-4f0e-9f49-52b3b7a4a101, resourceVersion: "48310"}
spec:
  devices:
    requests:
    - name: gpu
      exactly: {deviceClassName: vgpu-manager, allocationMode: ExactCount, count: 1, capacity: {requests: {cores: "50", memory: 40Gi}}}
status:
  reservedFor:
  - {resource: pods, name: notebook-0, uid: 2f4b3d0e-95d0-4c7e-8ef1-4a6f3c0b9d01}
  allocation:
    devices:
      results:
      - {request: gpu, driver: manager.nvidia.com, pool: node-a, device: vgpu-0, shareID: 9d3f6f0c-52a6-4d2e-8b6e-1c1c4f7b6a01, consumedCapacity: {cores: "50", memory: 40Gi}}
    nodeSelector: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [node-a]}]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: notebook-0, namespace: research, uid: 2f4b3d0e-95d0-4c7e-8ef1-4a6f3c0b9d01}
spec:
  nodeName: node-a
  resourceClaims: [{name: gpu, resourceClaimName: half-a-gpu}]
  containers:
  - {name: jupyter, image: busybox, resources: {claims: [{name: gpu}]}}
