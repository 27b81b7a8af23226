"""The harness of the Python tests: processes, clusters, machines, HTTPS and waiting."""
