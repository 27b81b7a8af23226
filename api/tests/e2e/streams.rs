//! `kubectl exec`, `attach`, `cp` and `port-forward`, and the proxy subresources.
