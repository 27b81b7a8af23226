"""The parts of register_check.py."""
