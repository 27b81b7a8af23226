#!/bin/bash
# An auditor must not get a Secret's value from an annotation in which a deployment tool keeps the manifest.
. "$(dirname "$0")/team.sh"
grant reckon:auditor
k create secret generic s --from-literal p=marker-value
k annotate secret s 'kapp.k14s.io/original={"stringData":{"p":"marker-value"}}'
as_team reckon export -n $ns >"$work/out"
! grep -q marker-value "$work/out" || wrong "the export has the value"
