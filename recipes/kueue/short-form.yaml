# A job with the short form, which needs no template. It preempts the job low-shares of low-priority.yaml.
apiVersion: batch/v1
kind: Job
metadata:
  name: short-form
  labels:
    kueue.x-k8s.io/queue-name: gpus
    kueue.x-k8s.io/priority-class: high
spec:
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: docker.io/library/ubuntu:24.04
          command: [sleep, "3600"]
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits:
              nvidia.com/gpu: 1
              manager.nvidia.com/memory: 8Gi
