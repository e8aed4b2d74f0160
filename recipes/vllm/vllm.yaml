# A vLLM server on a share of a GPU. See docs/use/recipes.md.
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: vllm
spec:
  spec:
    devices:
      requests:
        - name: gpu
          exactly:
            deviceClassName: vgpu-manager
            capacity:
              requests:
                cores: 25
                memory: 16Gi
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vllm
spec:
  strategy:
    type: Recreate  # a rolling update needs room for a second share
  selector:
    matchLabels: {app: vllm}
  template:
    metadata:
      labels: {app: vllm}
    spec:
      enableServiceLinks: false  # the Service would set VLLM_PORT to a URL, which vLLM rejects
      containers:
        - name: vllm
          image: docker.io/vllm/vllm-openai:v0.35.0
          command: [vllm, serve, Qwen/Qwen3-0.6B]
          args:
            - --gpu-memory-utilization=0.85  # of the share, not of the GPU
          ports:
            - {name: http, containerPort: 8000}
          readinessProbe:
            httpGet: {path: /health, port: http}
          resources:
            requests: {cpu: 1, memory: 8Gi}
            claims:
              - name: gpu
          volumeMounts:
            - {name: shm, mountPath: /dev/shm}
      resourceClaims:
        - name: gpu
          resourceClaimTemplateName: vllm
      volumes:
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 2Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: vllm
spec:
  selector: {app: vllm}
  ports:
    - {name: http, port: 8000, targetPort: http}
