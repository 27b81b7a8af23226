"""The cases of node_cases.py, one file for each subject, and what they share."""
