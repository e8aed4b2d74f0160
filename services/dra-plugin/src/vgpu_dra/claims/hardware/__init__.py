"""Changes GPUs for a claim at Prepare, and undoes that at Unprepare."""
