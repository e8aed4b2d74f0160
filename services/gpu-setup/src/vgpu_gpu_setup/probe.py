"""`python -m vgpu_gpu_setup.probe /readyz`: kubelet's probe, because gpu-setup has no port. It imports little."""

import os
import socket
import sys

DEBUG_SOCKET = "debug.sock"
DIRECTORY = "/run/vgpu-manager/gpu-setup"


def main() -> None:
    """Exits with 1 and the reason unless gpu-setup responds with status 200."""
    path = os.path.join(os.environ.get("VGPU_GPU_SETUP_DIR") or DIRECTORY, DEBUG_SOCKET)
    page = sys.argv[1] if sys.argv[1:] else "/readyz"
    try:
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(4)
            client.connect(path)
            client.sendall(f"GET {page} HTTP/1.1\r\nHost: gpu-setup\r\nConnection: close\r\n\r\n".encode())
            head, _, body = b"".join(iter(lambda: client.recv(4096), b"")).partition(b"\r\n\r\n")
    except OSError as exc:
        sys.exit(f"gpu-setup does not respond on {path}: {exc}")
    if head.split()[1:2] != [b"200"]:
        sys.exit(body.decode(errors="replace").strip())


if __name__ == "__main__":
    main()
