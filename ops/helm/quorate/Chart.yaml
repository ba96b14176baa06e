apiVersion: v2
name: quorate
description: A cluster of Quorate, a replicated key-value store and Raft in Python
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.28.0-0"
keywords: [raft, consensus, key-value]
