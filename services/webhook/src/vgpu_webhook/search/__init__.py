"""The search limit: rejects requests for MIG placements that could stall the scheduler."""
