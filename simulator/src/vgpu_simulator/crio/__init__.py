"""A private CRI-O for tests. The CRI client, the images and the cgroups of `containerd` serve it too."""
