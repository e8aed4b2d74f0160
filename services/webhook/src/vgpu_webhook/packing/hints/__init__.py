"""components/node-hints: tells the scheduler on which node a waiting GPU pod fits."""
