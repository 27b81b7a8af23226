"""The parts of outage_judge.py."""
