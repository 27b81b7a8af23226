apiVersion: v2
name: reckon-mirror
description: Records the cluster that it runs in, and serves its history read-only
# packaging/build-image sets both to the program's version.
version: 0.0.0
appVersion: 0.0.0
