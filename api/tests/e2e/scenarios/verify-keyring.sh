#!/bin/bash
# A backup that has encrypted Secrets and no keyring must not verify.
. "$(dirname "$0")/team.sh"
k create secret generic s --from-literal a=b
reckon backup create --to "file://$work/backup"
rm "$work"/backup/*/keyring/*
! reckon backup verify --from "file://$work/backup" || wrong "verified, although no Secret can be restored"
