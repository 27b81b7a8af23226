"""The parts of `cluster_life.py`."""
