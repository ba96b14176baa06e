"""The hook and the controller of the Helm chart (ADR 0011). Internal: only the chart of the same version runs this."""
