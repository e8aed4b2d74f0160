"""What has to be right for the stack to work: the decisions behind `kubectl vgpu doctor`. Pure."""
