"""The places of the files are those of NVIDIA's device plugin."""

from pathlib import PurePosixPath as P

from vgpu_gpus.mps.paths import client_paths


def test_a_client_gets_the_directory_of_its_daemon_and_the_shared_memory() -> None:
    given = client_paths("nvidia.com/gpu", host_root=P("/run/nvidia/mps"))

    assert given.env == (("CUDA_MPS_PIPE_DIRECTORY", "/mps/nvidia.com/gpu/pipe"),)
    assert given.mounts == (
        (P("/mps/nvidia.com/gpu/pipe"), P("/run/nvidia/mps/nvidia.com/gpu/pipe")),
        (P("/dev/shm"), P("/run/nvidia/mps/shm")),
    )
