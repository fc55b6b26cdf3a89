apiVersion: v2
name: shoal
description: A cluster of Shoal, the leaderless in-memory cache
version: 0.1.6
appVersion: 0.1.6
# The image has no shell, so preStop needs the sleep action.
kubeVersion: ">=1.30.0-0"
