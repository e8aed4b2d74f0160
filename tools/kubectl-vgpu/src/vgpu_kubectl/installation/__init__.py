"""The installed driver: its namespace, its workloads and their versions."""
