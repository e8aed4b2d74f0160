# Settings for all pods of the driver: see docs/operate/site-settings.md. Each is optional. The namespace is in kustomization.yaml.
apiVersion: manager.nvidia.com/v1
kind: SiteSettings
metadata:
  name: site

imageRegistry: registry.example.com/gpu
#imageTag: "my-build"
#imagePullSecrets:
#  - name: registry-credentials

# Directories on the GPU nodes.
#driverRoot: /opt/nvidia
#kubeletDir: /data/kubelet
#managerDir: /var/lib/vgpu-manager

# The RuntimeClass of NVIDIA's container runtime, or "" if that is the nodes' default runtime.
#runtimeClassName: nvidia-cdi

# These two replace the defaults.
#nodeSelector:
#  nvidia.com/gpu.present: "true"
#tolerations:
#  - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
#  - {key: dedicated, value: gpu, effect: NoSchedule}
