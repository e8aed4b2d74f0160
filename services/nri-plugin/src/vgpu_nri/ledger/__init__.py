"""What the runtime has reported, in memory and on disk: its vGPU containers, and that it runs our pod."""
