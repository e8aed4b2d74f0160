"""The search limit: rejects requests for MIG placements that could stall the scheduler.

It prevents mistakes, not attacks. It misses claims from before the first dynamic node or from an outage of the webhook, the sum
of claims that are created after their pod, slow CEL selectors, and other drivers' devices.
"""
