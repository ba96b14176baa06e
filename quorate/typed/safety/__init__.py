"""What guards a typed machine across edits and deploys (contract T4, T5, M16)."""
