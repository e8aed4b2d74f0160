"""The installed driver: its namespace, its workloads, and the advice that fits them."""
