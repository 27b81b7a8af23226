"""Real Argo CD beside a cluster, for `gitops_judge.py`: the judge's drawn cases, the fixed ones, and the manual's page."""
